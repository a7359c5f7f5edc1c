extension [String] {
    /// Lists the first elements, and counts the others: `a, b and 7 more`.
    package func abbreviated(to limit: Int = 8) -> String {
        self.prefix(limit).joined(separator: ", ") + (self.count > limit ? " and \(self.count - limit) more" : "")
    }
}

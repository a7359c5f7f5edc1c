/// A URL of libpq, divided far enough to find its passwords. libpq itself parses the rest.
package struct PostgresURL {
    private let scheme: String
    /// The user and the password, if the URL has an `@`.
    private let credentials: Substring?
    /// The hosts and the database.
    private let location: Substring
    private let parameters: [Substring]

    /// Returns nil if the text has another scheme.
    package init?(_ text: String) {
        guard let scheme: String = ["postgres://", "postgresql://"].first(where: text.hasPrefix) else { return nil }
        let rest: Substring = text.dropFirst(scheme.count)
        let at: Substring.Index? = rest.lastIndex(of: "@")
        let parts: [Substring] = (at.map { rest[$0...].dropFirst() } ?? rest)
            .split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        (self.scheme, self.credentials, self.location) = (scheme, at.map { rest[..<$0] }, parts[0])
        self.parameters = parts.dropFirst().flatMap { $0.split(separator: "&") }
    }

    /// False if libpq could take a part of the password for a host, a port or a database, and show it in an error.
    package var isUnambiguous: Bool {
        let ports: [Substring] = self.location.prefix { $0 != "/" }.split(separator: ",").map {
            ($0.split(separator: "]", omittingEmptySubsequences: false).last ?? "").drop { $0 != ":" }.dropFirst()
        }
        return self.credentials?.contains { "@/?".contains($0) } != true && ports.joined().allSatisfy(\.isNumber)
            && !self.location.contains { "&=".contains($0) }
            && !self.parameters.contains { $0.prefix { $0 != "=" }.contains("%") }
    }

    var withoutPasswords: String {
        let user: String = self.credentials.map { "\($0.prefix { $0 != ":" })@" } ?? ""
        let query: String = self.parameters.filter { !$0.hasPrefix("password=") && !$0.hasPrefix("sslpassword=") }
            .joined(separator: "&")
        return self.scheme + user + self.location + (query.isEmpty ? "" : "?\(query)")
    }
}

extension ServiceLease {
    /// `storeName` without passwords. A value that is not valid could have one anywhere, so it is replaced as a whole.
    package static var publicStoreName: String? { Self.storeName.map(Self.withoutPasswords) }

    package static func withoutPasswords(_ store: String) -> String {
        guard let url: PostgresURL = PostgresURL(store), url.isUnambiguous else {
            return store == "kubernetes" ? store : "invalid"
        }
        return url.withoutPasswords
    }
}

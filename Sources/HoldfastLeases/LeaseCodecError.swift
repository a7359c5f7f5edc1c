/// The error for bytes that cannot be decoded as a batch, an operation, a result or a snapshot. Such bytes never change
/// the lease state.
package struct LeaseCodecError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The kind of error. The raw values never change, so programs can rely on them.
    package enum Code: String, Hashable, Sendable {
        /// The data does not begin with the bytes that identify its format.
        case notRecognised = "not-recognised"
        /// The data has a format version that this release cannot read.
        case unknownVersion = "unknown-version"
        /// The byte for a kind of operation, a kind of result or a flag has an unknown value.
        case unknownTag = "unknown-tag"
        case truncated
        case trailingBytes = "trailing-bytes"
        /// A value is larger than allowed, for example a number or a text.
        case tooLarge = "too-large"
        /// A text is not UTF-8.
        case invalidText = "invalid-text"
        /// The data violates a rule that controllers follow when they write it. For example, the keys are not sorted.
        case inconsistent
        /// The checksum does not match the data.
        case damaged
    }

    package var code: Code
    /// The name of the field that was being read, for example `holder`.
    package var field: String
    /// The position of the error, in bytes from the beginning of the data that was being read.
    package var offset: Int

    package init(_ code: Code, field: String, offset: Int) {
        self.code = code
        self.field = field
        self.offset = offset
    }

    package var description: String {
        let remedy =
            switch self.code {
            case .notRecognised: "this is not lease data; check which file or peer it came from"
            case .unknownVersion, .unknownTag:
                "another release wrote it; upgrade this controller to that release or a newer one"
            case .tooLarge: "no controller writes such large data; it is damaged or comes from another program"
            case .truncated, .trailingBytes, .invalidText, .inconsistent, .damaged:
                "it is damaged; check the disk"
            }
        return "invalid lease data: \(self.code.rawValue) at byte \(self.offset) (\(self.field)); \(remedy)"
    }
}

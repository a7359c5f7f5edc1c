#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension Error {
    /// The description of the error. For an error of Foundation, this is a sentence instead of a list of its fields.
    package var readableText: String {
        let text = "\(self)"
        // Without the whole of Foundation, the description of these errors begins with the name of their type.
        guard ["Error Domain=", "CocoaError(", "POSIXError("].contains(where: text.hasPrefix) else { return text }
        if let error = self as? POSIXError { return describe(error.code) }
        // The fields of other errors, such as `URLError`, are available only in the whole of Foundation.
        guard let error = self as? CocoaError else { return text }
        // Do not read the code, because Swift 6.3.1 on Linux casts an `NSError` of any domain to `CocoaError`.
        let problem =
            error.userInfo["NSLocalizedDescription"] as? String ?? error.underlying?.readableText
            ?? error.userInfo["NSDebugDescription"] as? String ?? text
        return (error.filePath ?? error.url?.path).map { "\($0): \(problem)" } ?? problem
    }
}

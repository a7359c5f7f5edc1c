package import Foundation

/// The files of the source tree.
package enum Project {
    /// The build for the sanitizers reaches this file through a symbolic link.
    package static let root = URL(filePath: #filePath).resolvingSymlinksInPath().appending(path: "../../../..")
        .standardized

    package static func text(_ file: String) throws -> String {
        try String(contentsOf: self.root.appending(path: file), encoding: .utf8)
    }
}

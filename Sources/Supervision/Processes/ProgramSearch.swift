import Glibc

/// Returns the paths at which `execvp` looks for a program. `searchPath` is the value of `PATH`.
package func possiblePaths(ofProgram name: String, searchPath: String? = nil) -> [String] {
    guard !name.contains("/") else { return [name] }
    let folders = searchPath ?? getenv("PATH").map { String(cString: $0) } ?? "/bin:/usr/bin"
    return folders.split(separator: ":", omittingEmptySubsequences: false).map { "\($0.isEmpty ? "." : $0)/\(name)" }
}

package func isExecutableFile(_ path: String) -> Bool { access(path, X_OK) == 0 && access("\(path)/", F_OK) != 0 }

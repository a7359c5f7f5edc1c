import Glibc
import HoldfastUtilities

/// Returns the paths at which `execvp` looks for a program. `searchPath` is the value of `PATH`.
package func possiblePaths(ofProgram name: String, searchPath: String? = nil) -> [String] {
    guard !name.contains("/") else { return [name] }
    let folders = searchPath ?? getenv("PATH").map { String(cString: $0) } ?? "/bin:/usr/bin"
    return folders.split(separator: ":", omittingEmptySubsequences: false).map { "\($0.isEmpty ? "." : $0)/\(name)" }
}

package func isExecutableFile(_ path: String) -> Bool { access(path, X_OK) == 0 && access("\(path)/", F_OK) != 0 }

/// Explains why a script cannot start although it exists. The system would only report that there is no such file.
///
/// - Parameter paths: the places at which to look for the program `name`. If one of them can start, the result is nil.
package func interpreterProblem(ofProgram name: String, at paths: [String]) -> String? {
    let problems = paths.filter(isExecutableFile).map(interpreterProblem(ofFile:))
    return problems.contains(nil) ? nil : problems.first?.map { "\(name) \($0)" }
}

private func interpreterProblem(ofFile path: String) -> String? {
    let file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard file >= 0 else { return nil }
    defer { close(file) }
    // The kernel reads as much; see "Interpreter scripts" in execve(2).
    var start = [UInt8](repeating: 0, count: 256)
    guard read(file, &start, start.count) > 2, start.starts(with: "#!".utf8) else { return nil }
    let words = start.dropFirst(2).prefix { $0 != 0 && $0 != UInt8(ascii: "\n") }
        .split(whereSeparator: " \t".utf8.contains).compactMap { String(validating: $0, as: UTF8.self) }
    guard let interpreter = words.first, interpreter.hasPrefix("/") else { return nil }
    // Some interpreters, such as perl, accept a carriage return after their options. A name never works with one.
    let name = interpreter.hasSuffix("/env") && words.count == 2 ? words[1] : interpreter
    if name.hasSuffix("\r") { return "has Windows line endings (CRLF): save it with line feeds (LF)" }
    guard isMissing(path: interpreter) else { return nil }
    return "needs the interpreter \(interpreter), which does not exist: install it, or correct the script's first line"
}

/// Whether a program could run as the user with this name or number. A number needs no entry in passwd(5). True also if
/// the system cannot tell.
package func isKnownUser(_ name: String) -> Bool { uid_t(name) != nil || !variables(ofUser: name).isEmpty }

/// The variables that a program gets from the entry of its user in passwd(5). Empty if there is no such entry.
package func variables(ofUser name: String) -> [String: String] {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: 16 << 10) { buffer in
        var (entry, result) = (passwd(), UnsafeMutablePointer<passwd>?.none)
        guard let storage = buffer.baseAddress else { return [:] }
        getpwnam_r(name, &entry, storage, buffer.count, &result)
        if result == nil, let number = uid_t(name) { getpwuid_r(number, &entry, storage, buffer.count, &result) }
        guard result != nil else { return [:] }
        let user = String(cString: entry.pw_name)
        return [
            "USER": user, "LOGNAME": user, "HOME": String(cString: entry.pw_dir),
            "SHELL": String(cString: entry.pw_shell),
        ]
    }
}

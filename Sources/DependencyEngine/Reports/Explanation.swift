/// Explains why a manifold is in its current state. `because` contains an explanation of each input that is not
/// available, so the whole value is a tree. Its JSON keys, such as `last-error`, do not change between versions.
public struct Explanation: Sendable, Hashable, Codable {
    /// The name of the manifold.
    public var name: String
    /// How the parent in the tree of explanations depends on this manifold. Nil at the root of the tree. An input of
    /// the kind `deferred` or `after` is shown as required while the parent waits for its value.
    public var kind: InputKind?
    /// The state of the manifold.
    public var state: ManifoldState
    /// Why the manifold is in this state, as text.
    public var reason: String
    /// The file name of the plugin that declares the manifold. Nil if it was compiled into the program or is not
    /// installed.
    public var origin: String?
    /// The last error as text. It is removed when the manifold has been ready for some time (see
    /// `RestartPolicy.healthyAfter`) or was resumed.
    public var lastError: String?
    /// The number of the attempt to start: 1 for the first, 2 after a failure, 3 after two failures in a row, and so
    /// on. The count begins again, for example, after the manifold was ready for some time (see
    /// `RestartPolicy.healthyAfter`).
    public var attempt: Int
    /// The time until the engine tries to start the manifold again, in milliseconds. Nil if there is no restart delay.
    public var retryInMilliseconds: Int?
    /// An explanation of each input that is not available. Empty if all inputs are available, or if another part of the
    /// tree already contains these explanations. At a depth of 24, this lists the root causes below the manifold
    /// instead.
    public var because: [Explanation]
    /// The state as the command `status` shows it. Set only by `EngineRunner.labelled`.
    package var label: String?

    enum CodingKeys: String, CodingKey {
        case name, kind, state, reason, origin, attempt, because, label
        case lastError = "last-error"
        case retryInMilliseconds = "retry-in-ms"
    }

    /// The root causes: the manifolds that keep this one from running, and that are not themselves waiting for another
    /// manifold.
    ///
    /// Each cause appears once, and causes that are reached through required inputs come first. If this manifold does
    /// not wait for another manifold, it is itself the first entry.
    public var rootCauses: [Explanation] { self.causes().map(\.cause) }

    /// The first ten root causes as text, without a final newline. Each cause is shown with the shortest chain of
    /// dependents that leads from it to this manifold.
    public var text: String { self.text(describing: \.line) }

    /// Returns the root causes as text.
    ///
    /// - Parameter line: describes the state of one manifold.
    func text(describing line: (Explanation) -> String) -> String {
        let causes = self.causes()
        var lines = causes.prefix(10).flatMap { cause, path in
            let shown = path.count > 8 ? Array(path.prefix(4)) + ["…"] + path.suffix(3) : path
            return [line(cause)] + (path.isEmpty ? [] : ["└─ affects " + shown.joined(separator: " → ")])
        }
        if causes.count > 10 { lines.append("and \(causes.count - 10) more causes") }
        if causes.first?.cause.name != self.name { lines.append(line(self)) }
        return lines.joined(separator: "\n")
    }

    var line: String {
        "\(self.name)\(self.origin.map { " [\($0)]" } ?? ""): \(self.state.rawValue): \(self.reason)"
    }

    /// Returns the root causes, each with the chain of dependents that leads to this manifold. A first breadth-first
    /// search follows only required inputs, and a second one follows all inputs.
    private func causes() -> [(cause: Explanation, path: [String])] {
        // A manifold can occur several times in the tree, but only one occurrence lists its inputs.
        var (inputs, work) = ([String: [Explanation]](), [self])
        while let next = work.popLast() {
            if !next.because.isEmpty { inputs[next.name] = next.because }
            work += next.because
        }
        var (causes, listed) = ([(cause: Explanation, path: [String])](), Set<String>())
        for followsAll in [false, true] {
            var (queue, seen) = ([(self, [String]())][...], Set([self.name]))
            while let (next, path) = queue.popFirst() {
                let missing = inputs[next.name] ?? []
                let isCause = next.state == .parked || !missing.contains { $0.kind == .required }
                if isCause, listed.insert(next.name).inserted { causes.append((next, path)) }
                for input in missing where (followsAll || input.kind == .required) && seen.insert(input.name).inserted {
                    let note = input.kind.flatMap { $0 == .required ? nil : " (\($0.rawValue))" } ?? ""
                    queue.append((input, [next.name + note] + path))
                }
            }
        }
        // If workers only wait for each other, the search finds no cause, so report this worker.
        return causes.isEmpty ? [(self, [])] : causes
    }
}

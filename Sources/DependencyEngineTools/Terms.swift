package import DependencyEngine

/// The words with which drawings and texts name states and events.
package enum Terms {
    /// An agent sets its own wording while it draws.
    @TaskLocal package static var wording: any EngineWording = StandardWording()
}

extension ManifoldState {
    var term: String { Terms.wording.term(self.rawValue) }
}

extension ManifoldReport {
    /// The state that a drawing shows for this worker.
    package var term: String { self.label ?? self.state.term }
}

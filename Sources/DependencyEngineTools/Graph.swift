public import DependencyEngine

/// The format of a drawing of the graph.
@nonexhaustive public enum GraphFormat: String, Sendable, Hashable, Codable, CaseIterable {
    /// The input language of Graphviz.
    case dot
    /// A Mermaid flowchart, which GitHub and GitLab display.
    case mermaid
    /// A picture for any browser. It contains no scripts or links.
    case svg
}

extension Engine {
    /// Draws the graph with the current states of the manifolds. The drawing is created outside the engine's actor, so
    /// it does not delay the engine.
    @concurrent
    public func graph(_ format: GraphFormat) async -> String {
        await self.report().graph(format)
    }
}

extension ManifoldReport {
    /// The state that a drawing shows for this worker.
    package var term: String { self.label ?? self.state.rawValue }
}

extension EngineReport {
    /// Draws the graph. Arrows lead from a provider to the manifolds that need it. Arrows for optional inputs are
    /// dotted, and arrows for deferred inputs are dashed. An SVG picture of a very large graph contains no arrows.
    public func graph(_ format: GraphFormat) -> String { self.graph(format, wording: StandardWording()) }

    package func graph(_ format: GraphFormat, wording: any EngineWording) -> String {
        switch format {
        case .dot: self.dot()
        case .mermaid: self.mermaid()
        case .svg: GraphDrawing(self).svg(wording)
        }
    }

    private func dot() -> String {
        func escaped(_ text: String) -> String { text.replacingScalars { $0 == "\"" || $0 == "\\" ? "\\\($0)" : nil } }
        var lines = [
            "digraph engine {", "  rankdir=LR;",
            "  node [shape=box, style=\"rounded,filled\", fontname=\"sans-serif\"];",
        ]
        for manifold in self.manifolds {
            let name = escaped(manifold.name)
            let notes = manifold.notes.map { "\\n" + escaped($0) }.joined()
            lines.append(
                "  \"\(name)\" [label=\"\(name)\\n\(manifold.term)\(notes)\", fillcolor=\"\(manifold.state.lightColor)\"];"
            )
        }
        for manifold in self.manifolds {
            for input in manifold.inputs {
                let style =
                    switch input.kind {
                    case .required: ""
                    case .after: " [label=\"after\"]"
                    case .optional: " [style=dotted, label=\"\(escaped(input.label))\"]"
                    case .deferred: " [style=dashed, label=\"deferred\", constraint=false]"
                    }
                lines.append("  \"\(escaped(input.name))\" -> \"\(escaped(manifold.name))\"\(style);")
            }
        }
        return (lines + ["}", ""]).joined(separator: "\n")
    }

    private func mermaid() -> String {
        func escaped(_ text: String) -> String {
            text.replacingScalars { ["\"": "#quot;", "<": "#lt;", ">": "#gt;", "#": "#35;"][$0] }
        }
        var lines = ["flowchart LR"]
        var keys: [String: String] = [:]
        for (index, manifold) in self.manifolds.enumerated() {
            keys[manifold.name] = "m\(index)"
            let notes = manifold.notes.map { "<br/>" + escaped($0) }.joined()
            let label = "\(escaped(manifold.name))<br/>\(manifold.term)\(notes)"
            lines.append("  m\(index)[\"\(label)\"]:::\(manifold.state.style)")
        }
        var optionalLinks: [String] = []
        var linkCount = 0
        for manifold in self.manifolds {
            for input in manifold.inputs {
                guard let provider = keys[input.name], let user = keys[manifold.name] else { continue }
                switch input.kind {
                case .after: lines.append("  \(provider) -->|after| \(user)")
                case .required: lines.append("  \(provider) --> \(user)")
                case .optional:
                    // Quote the label if it contains the name of a group, which can contain special characters.
                    let label = input.group == nil ? input.label : "\"\(escaped(input.label))\""
                    lines.append("  \(provider) -->|\(label)| \(user)")
                    optionalLinks.append("\(linkCount)")
                case .deferred: lines.append("  \(provider) -.->|deferred| \(user)")
                }
                linkCount += 1
            }
        }
        if !optionalLinks.isEmpty {
            lines.append("  linkStyle \(optionalLinks.joined(separator: ",")) stroke-dasharray:1 4")
        }
        for state in ManifoldState.allCases {
            lines.append("  classDef \(state.style) fill:\(state.lightColor),stroke:#555,color:#111")
        }
        return (lines + [""]).joined(separator: "\n")
    }
}

extension ManifoldReport {
    /// What a picture shows after the state: problems, and the plugin that declares the manifold.
    var notes: [String] {
        [
            self.abandoned > 0 ? "\(self.abandoned) abandoned" : nil,
            self.origin == "built in" ? nil : self.origin,
        ].compactMap(\.self)
    }
}

extension ManifoldReport.InputReport {
    fileprivate var label: String { self.group.map { "group \($0)" } ?? "optional" }
}

extension String {
    /// Replaces some Unicode scalars of the text. `replacement` returns the new text for a scalar, or nil to keep the
    /// scalar. ASCII control characters are never kept: if `replacement` returns nil, they become U+FFFD.
    ///
    /// This method replaces scalars instead of characters, because parsers read scalars. For example, a quotation mark
    /// with an accent is one character in Swift, but parsers still find the quotation mark in it.
    fileprivate func replacingScalars(_ replacement: (Unicode.Scalar) -> String?) -> String {
        self.unicodeScalars.reduce(into: "") { text, scalar in
            if let replacement = replacement(scalar) {
                text += replacement
            } else {
                text.unicodeScalars.append(scalar.value < 0x20 || scalar.value == 0x7F ? "\u{FFFD}" : scalar)
            }
        }
    }
}

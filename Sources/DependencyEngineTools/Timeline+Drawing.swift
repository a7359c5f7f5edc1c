package import DependencyEngine

extension Timeline {
    /// The part of the timeline that a drawing shows, selected by a `Window`.
    struct View {
        struct Line {
            var row: Row
            var bars: [Span]
            var marks: [Mark]
            /// Whether the manifold is part of the critical chain: the steps that determined how long the start or
            /// restart took.
            var isCritical: Bool
        }

        var title: String
        var begin: Double
        var end: Double
        var chain: Chain?
        var lines: [Line] = []
        /// The number of rows that were left out because there are too many.
        var leftOut = 0

        /// Converts a time to its position in the window, from 0 (the beginning) to 1 (the end).
        func position(_ time: Double) -> Double {
            min(max((time - self.begin) / max(self.end - self.begin, 0.001), 0), 1)
        }
    }

    /// Selects the rows, states and marks within a window.
    ///
    /// - Parameter mostLines: The maximum number of rows. If there are more, the rows of the critical chain are kept
    ///   first, and then those with the longest starts.
    func view(_ window: Window, mostLines: Int) -> View {
        var view = self.emptyView(window)
        let critical = Set(view.chain?.steps.map(\.name) ?? [])
        view.lines = self.rows.compactMap { row in
            let bars = self.bars(of: row, window, view)
            let marks = row.marks.filter { $0.at >= view.begin && $0.at <= view.end }
            if bars.isEmpty && marks.isEmpty { return nil }
            return View.Line(row: row, bars: bars, marks: marks, isCritical: critical.contains(row.name))
        }
        guard view.lines.count > mostLines else { return view }
        view.leftOut = view.lines.count - mostLines
        func priority(_ index: Int) -> (Int, Double) {
            (view.lines[index].isCritical ? 0 : 1, -(view.lines[index].row.startTook ?? 0))
        }
        view.lines = view.lines.indices.sorted { priority($0) < priority($1) }.prefix(mostLines).sorted().map {
            view.lines[$0]
        }
        return view
    }

    private func emptyView(_ window: Window) -> View {
        let run = self.runAt ?? 0
        let now = max(self.now, run + 0.05)
        switch window {
        case .start:
            let end = self.startSettled ?? self.now
            var title = "the engine has not run yet"
            if let runAt = self.runAt { title = "starting since \((self.now - runAt).durationText)" }
            if let settled = self.startSettled {
                let readyCount = self.rows.count { $0.firstReady.map { $0 <= settled } ?? false }
                let duration = ((self.start?.end ?? settled) - run).durationText
                title = "first start: \(readyCount) of \(self.rows.count) ready after \(duration)"
            }
            return View(title: title, begin: run, end: max(end + (end - run) * 0.04, run + 0.05), chain: self.start)
        case .bounce:
            guard let bounce = self.bounce else {
                return View(title: "nothing has restarted yet", begin: run, end: now)
            }
            let duration = bounce.end - bounce.begin
            let margin = max(duration * 0.04, 0.02)
            return View(
                title: "last restart: \(duration.durationText), \((self.now - bounce.end).durationText) ago",
                begin: max(bounce.begin - margin, run),
                end: bounce.end + margin,
                chain: bounce
            )
        case .last(let duration):
            let begin = max(self.now - max(duration.roundedMilliseconds, 0.05), run)
            return View(title: "the last \((now - begin).durationText)", begin: begin, end: now)
        case .whole: return View(title: "the whole run, \((now - run).durationText)", begin: run, end: now)
        }
    }

    /// Returns the states of a manifold within the window, with their times. The bar of the current state reaches the
    /// end of the window.
    private func bars(of row: Row, _ window: Window, _ view: View) -> [Span] {
        var spans = row.spans
        if window == .start, self.forgotten > 0, let began = row.firstBegan {
            // The engine no longer stores all events of the first start. Draw the states `starting` and `ready` from
            // two times that it always keeps: when the manifold first started, and when it was first ready.
            spans = [Span(state: .starting, begin: began, end: row.firstReady, generation: 1)]
            if let ready = row.firstReady { spans.append(Span(state: .ready, begin: ready, generation: 1)) }
        }
        return spans.compactMap { span in
            var span = span
            span.end = span.end ?? max(self.now, view.end)
            return span.begin <= view.end && span.end ?? 0 >= view.begin ? span : nil
        }
    }
}

// MARK: Text

extension Timeline {
    /// The first start as text. See `text(_:)`.
    public var text: String { self.text(.start) }

    /// Returns a part of the timeline as text, without a final newline. Each manifold has a line that shows its states,
    /// but there are at most 60 such lines. For `start` and `bounce`, another line lists the steps that determined how
    /// long the start or restart took.
    public func text(_ window: Window) -> String { self.text(window, wording: StandardWording()) }

    package func text(_ window: Window, wording: any EngineWording) -> String {
        let view = self.view(window, mostLines: 60)
        var lines = [view.title]
        if let chain = view.chain { lines.append("critical chain: \(chain.text(wording))") }
        let nameWidth = view.lines.map(\.row.name.count).max() ?? 0
        for line in view.lines {
            let name = line.row.name + String(repeating: " ", count: nameWidth - line.row.name.count)
            let duration = line.row.startTook.map { "  start \($0.durationText)" } ?? ""
            lines.append("\(line.isCritical ? "*" : " ") \(name)  \(Self.characters(for: line, view))\(duration)")
        }
        if view.leftOut > 0 { lines.append("  and \(view.leftOut) more") }
        if !view.lines.isEmpty {
            let duration = (view.end - view.begin).durationText
            let pause = wording.name(of: .backingOff).replacing("-", with: " ")
            lines.append("  from left to right \(duration): > starting, + started, = ready, < stopping, ~ \(pause),")
            lines.append("  x failed, o \(wording.name(of: ManifoldState.parked)); * on the critical chain")
        }
        if self.forgotten > 0 { lines.append("  \(self.forgotten) older transitions are no longer stored") }
        return lines.joined(separator: "\n")
    }

    private static func characters(for line: View.Line, _ view: View) -> String {
        var characters = Array(repeating: Character(" "), count: 56)
        func index(_ time: Double) -> Int { min(Int(view.position(time) * 56), 55) }
        // Write `starting` and `stopping` last, so that no other state overwrites them. They are often so short that
        // they have only one character.
        let isShort = { (bar: Span) in bar.state == .starting || bar.state == .stopping }
        for bar in line.bars.filter({ !isShort($0) }) + line.bars.filter(isShort) {
            for position in index(bar.begin)...index(bar.end ?? bar.begin) {
                characters[position] = bar.state.character
            }
        }
        for mark in line.marks where mark.kind == .failed { characters[index(mark.at)] = "x" }
        return String(characters)
    }
}

extension ManifoldState {
    fileprivate var character: Character {
        switch self {
        case .starting: ">"
        case .started: "+"
        case .ready: "="
        case .stopping: "<"
        case .backingOff: "~"
        case .parked: "o"
        case .unknown, .waiting: " "
        }
    }
}

// MARK: Picture

extension Timeline {
    /// The first start as a picture. See `svg(_:)`.
    public var svg: String { self.svg(.start) }

    /// Returns a part of the timeline as an SVG picture, with a row for each manifold. It contains at most 200 rows,
    /// and no scripts or links.
    public func svg(_ window: Window) -> String { self.svg(window, wording: StandardWording()) }

    package func svg(_ window: Window, wording: any EngineWording) -> String {
        let view = self.view(window, mostLines: 200)
        let (left, width, top, rowHeight) = (250.0, 820.0, 92.0, 24.0)
        let bottom = top + Double(view.lines.count) * rowHeight
        var svg = SVGWriter(width: left + width + 190, height: bottom + 90, title: view.title)
        func x(_ time: Double) -> Double { left + view.position(time) * width }

        if let chain = view.chain {
            svg.write(
                SVGWriter.shortened("critical chain: \(chain.text(wording))", to: 170),
                x: 24,
                y: 52,
                size: 12,
                style: "hotink"
            )
        }
        for time in Self.ticks(length: view.end - view.begin) {
            svg.add("path", ["class": "rule", "d": "M\(SVGWriter.number(x(view.begin + time))) \(top - 4)V\(bottom)"])
            svg.write(
                time == 0 ? "0" : time.durationText,
                x: x(view.begin + time),
                y: top - 10,
                style: "dim",
                anchor: "middle"
            )
        }
        svg.write("start took", x: left + width + 166, y: top - 10, style: "dim", anchor: "end")

        let longestStart = view.lines.compactMap(\.row.startTook).max() ?? 0
        for (index, line) in view.lines.enumerated() {
            let y = top + (Double(index) + 0.5) * rowHeight
            let name = SVGWriter.shortened(line.row.name, to: 30)
            svg.write(
                name,
                x: 24,
                y: y + 4,
                size: 12,
                style: line.isCritical ? "hotink" : "ink",
                isBold: line.isCritical
            )
            for bar in line.bars {
                let duration = ((bar.end ?? bar.begin) - bar.begin).durationText
                let barWidth = max(x(bar.end ?? bar.begin) - x(bar.begin), 1.5)
                svg.add(
                    "rect",
                    [
                        "class": bar.state.style, "x": x(bar.begin), "y": y - 7, "width": barWidth, "height": 14,
                        "rx": 1.5,
                    ],
                    tooltip: "\(line.row.name): \(wording.name(of: bar.state)) \(duration)"
                )
                if bar.state != .ready, SVGWriter.width(of: duration, size: 10) + 10 < barWidth {
                    svg.write(duration, x: x(bar.begin) + 5, y: y + 3.5, size: 10)
                }
            }
            for step in view.chain?.steps ?? [] where step.name == line.row.name && step.begin <= view.end {
                let stepWidth = max(x(step.end) - x(step.begin), 1.5)
                svg.add("rect", ["class": "hot", "x": x(step.begin), "y": y - 7, "width": stepWidth, "height": 14])
            }
            for mark in line.marks {
                let position = "M\(SVGWriter.number(x(mark.at))) \(y)"
                // A diamond for a restart that the worker asked for, and a cross for a failure or for a worker that did
                // not end in time.
                let shape = mark.kind == .bounced ? "m-4 0l4 -4l4 4l-4 4z" : "m-4 -4l8 8m0 -8l-8 8"
                svg.add(
                    "path",
                    ["class": "hot", "stroke-width": 2, "d": position + shape],
                    tooltip: wording.name(of: mark.kind)
                )
            }
            if let duration = line.row.startTook {
                let barWidth = longestStart > 0 ? max(duration / longestStart * 86, 1) : 1
                svg.add("rect", ["class": "bar", "x": left + width + 16, "y": y - 5, "width": barWidth, "height": 10])
                svg.write(duration.durationText, x: left + width + 166, y: y + 4, anchor: "end")
            }
        }
        svg.writeLegend(
            ManifoldState.allCases.filter { state in view.lines.contains { $0.bars.contains { $0.state == state } } },
            y: bottom + 32,
            wording: wording
        )
        var notes: [String] = []
        if view.lines.isEmpty { notes.append("nothing to show here") }
        if view.leftOut > 0 { notes.append("\(view.leftOut) more rows are left out") }
        if self.forgotten > 0 { notes.append("\(self.forgotten) older transitions are no longer stored") }
        svg.write(notes.joined(separator: "; "), x: 24, y: bottom + 60, style: "dim")
        return svg.finished()
    }

    /// Returns the times to write on an axis, in milliseconds from its start. They are round numbers. `length` is the
    /// length of the axis in milliseconds.
    static func ticks(length: Double) -> [Double] {
        let (second, minute, hour, day) = (1_000.0, 60_000.0, 3_600_000.0, 86_400_000.0)
        let steps: [Double] =
            [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500]
            + [1, 2, 5, 10, 30].map { (count: Double) in count * second }
            + [1, 2, 5, 10, 30].map { (count: Double) in count * minute }
            + [1, 2, 6, 12].map { (count: Double) in count * hour }
            + [day]
        let step = steps.first { length / $0 <= 10 } ?? (length / 10 / day).rounded(.up) * day
        return Array(stride(from: 0, through: length, by: step))
    }
}

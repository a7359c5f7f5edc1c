import DependencyEngine

/// Draws the manifolds of a report as boxes in columns, and connects them with lines. The box of a manifold is to the
/// right of the providers of its required and optional inputs.
///
/// Each column consists of slots. A slot contains a box, or lines that pass through the column. So no line runs through
/// a box.
struct GraphDrawing {
    struct Line: Hashable {
        let provider: Int
        let user: Int
        let kind: InputKind
    }

    /// A place in a column, for a box or for a line that passes through the column.
    struct Slot {
        var column: Int
        /// The index of the manifold in the report. Nil if the slot is for a line.
        var manifold: Int?
        var x = 0.0
        /// The vertical centre of the box or line.
        var y = 0.0
        var width = 0.0
        var height: Double { self.manifold == nil ? 0 : 44 }
        /// The neighbours of this slot: the slots to which lines lead directly, in the next column to the left and in
        /// the next column to the right.
        var left: [Int] = []
        var right: [Int] = []
    }

    /// Identifies a slot in which lines pass through a column. Lines of the same kind from the same provider share one
    /// slot.
    private struct Crossing: Hashable {
        let provider: Int
        let kind: InputKind
        let column: Int
    }

    /// The maximum number of manifolds in a drawing with lines. Larger graphs are drawn without lines, because the
    /// lines would not be readable. The same applies to graphs with more lines than `mostLines`.
    private static let mostManifolds = 300
    private static let mostLines = 1_500
    private static let mostRowsWithoutLines = 60

    let report: EngineReport
    let lines: [Line]
    let hasLines: Bool
    /// First the slots of all boxes, in the order of the manifolds in the report. Then the slots for lines.
    private(set) var slots: [Slot]
    /// For each element of `lines`, the slots that the line connects, from left to right. The first and the last slot
    /// are boxes. Empty if no lines are drawn.
    private(set) var paths: [[Int]] = []
    private var columns: [[Int]] = []
    private var width = 0.0
    private var height = 0.0

    init(_ report: EngineReport) {
        self.report = report
        self.lines = Self.lines(of: report)
        self.hasLines = report.manifolds.count <= Self.mostManifolds && self.lines.count <= Self.mostLines
        self.slots = Self.columns(of: report, self.lines).enumerated().map { Slot(column: $1, manifold: $0) }
        if self.hasLines {
            self.addPaths()
            self.arrangeColumns()
            for sweep in 0..<8 { self.sortColumns(leftToRight: sweep % 2 == 0) }
        } else {
            self.arrangeColumns()
            self.columns = self.columns.flatMap { column in
                stride(from: 0, to: column.count, by: Self.mostRowsWithoutLines).map {
                    Array(column[$0..<min($0 + Self.mostRowsWithoutLines, column.count)])
                }
            }
        }
        self.placeSlots()
    }

    /// The lines to draw from providers to the manifolds that use them.
    ///
    /// If a manifold has several inputs from one provider, there is one line for them. It has the first of these kinds
    /// that occurs: `required`, `after`, `optional` and `deferred`.
    private static func lines(of report: EngineReport) -> [Line] {
        var indices: [String: Int] = [:]
        for (index, manifold) in report.manifolds.enumerated() { indices[manifold.name] = index }
        var lines: [Line] = []
        for (user, manifold) in report.manifolds.enumerated() {
            var providers: Set<Int> = []
            for kind in [InputKind.required, .after, .optional, .deferred] {
                for input in manifold.inputs where input.kind == kind {
                    guard let provider = indices[input.name], provider != user else { continue }
                    if providers.insert(provider).inserted {
                        lines.append(Line(provider: provider, user: user, kind: kind))
                    }
                }
            }
        }
        return lines
    }

    /// Returns the column of each manifold. Manifolds without required and optional inputs are in column 0. Each other
    /// manifold is one column to the right of the rightmost provider of these inputs.
    private static func columns(of report: EngineReport, _ lines: [Line]) -> [Int] {
        var column = Array(repeating: 0, count: report.manifolds.count)
        var users: [[Int]] = Array(repeating: [], count: column.count)
        var openInputs = column
        for line in lines where line.kind != .deferred {
            users[line.provider].append(line.user)
            openInputs[line.user] += 1
        }
        var done = openInputs.indices.filter { openInputs[$0] == 0 }
        while let provider = done.popLast() {
            for user in users[provider] {
                column[user] = max(column[user], column[provider] + 1)
                openInputs[user] -= 1
                if openInputs[user] == 0 { done.append(user) }
            }
        }
        return column
    }

    private mutating func addPaths() {
        var crossings: [Crossing: Int] = [:]
        for line in self.lines {
            // Each path is stored from left to right. Usually the provider is on the left, so the path begins there.
            // But the provider of a deferred input can be to the right of its user, and the path then begins at the
            // user.
            let isForward = self.slots[line.provider].column <= self.slots[line.user].column
            let (first, last) = isForward ? (line.provider, line.user) : (line.user, line.provider)
            var path = [first]
            for column in stride(from: self.slots[first].column + 1, to: self.slots[last].column, by: 1) {
                let crossing = Crossing(provider: line.provider, kind: line.kind, column: column)
                let slot = crossings[crossing] ?? self.slots.count
                if slot == self.slots.count { self.slots.append(Slot(column: column)) }
                crossings[crossing] = slot
                path.append(slot)
            }
            path.append(last)
            for (left, right) in zip(path, path.dropFirst()) where self.slots[left].column < self.slots[right].column {
                self.slots[left].right.append(right)
                self.slots[right].left.append(left)
            }
            self.paths.append(path)
        }
    }

    private mutating func arrangeColumns() {
        self.columns = Array(repeating: [], count: (self.slots.map(\.column).max() ?? -1) + 1)
        for (index, slot) in self.slots.enumerated() { self.columns[slot.column].append(index) }
        for column in self.columns { self.stack(column) }
    }

    /// Places the slots of a column below each other. The middle of the column is at `y` = 0.
    private mutating func stack(_ column: [Int]) {
        var y = 0.0
        for slot in column {
            y += self.slots[slot].height / 2 + 8
            self.slots[slot].y = y
            y += self.slots[slot].height / 2 + 8
        }
        for slot in column { self.slots[slot].y -= y / 2 }
    }

    /// Sorts the slots of each column by the average vertical position of their neighbours, so that fewer lines cross
    /// each other. The neighbours are in the column to the left if `leftToRight` is true, otherwise in the column to
    /// the right.
    private mutating func sortColumns(leftToRight: Bool) {
        for column in leftToRight ? Array(self.columns.indices) : self.columns.indices.reversed() {
            let keys = self.columns[column].map { slot -> (y: Double, slot: Int) in
                let neighbours = leftToRight ? self.slots[slot].left : self.slots[slot].right
                let sum = neighbours.reduce(0) { $0 + self.slots[$1].y }
                return (neighbours.isEmpty ? self.slots[slot].y : sum / Double(neighbours.count), slot)
            }
            self.columns[column] = keys.sorted { $0 < $1 }.map(\.slot)
            self.stack(self.columns[column])
        }
    }

    private mutating func placeSlots() {
        var x = 24.0
        for column in self.columns {
            if !self.hasLines { self.stack(column) }
            let width = column.compactMap { self.slots[$0].manifold }.map { self.boxWidth($0) }.max() ?? 0
            for slot in column {
                self.slots[slot].x = x
                self.slots[slot].width = width
            }
            x += width + 90
        }
        self.width = max(x - 66, 920)
        let top = self.slots.map { $0.y - $0.height / 2 }.min() ?? 0
        for slot in self.slots.indices { self.slots[slot].y += 76 - top }
        self.height = (self.slots.map { $0.y + $0.height / 2 }.max() ?? 76) + 70
    }

    private func boxWidth(_ manifold: Int) -> Double {
        let manifold = self.report.manifolds[manifold]
        return 20
            + max(
                SVGWriter.width(of: Self.shownName(manifold), size: 13),
                SVGWriter.width(of: manifold.detail, size: 11)
            )
    }

    private static func shownName(_ manifold: ManifoldReport) -> String {
        SVGWriter.shortened(manifold.name, to: manifold.prefix == nil ? 32 : 64)
    }
}

// MARK: Drawing

extension GraphDrawing {
    func svg(_ wording: any EngineWording) -> String {
        let manifolds = self.report.manifolds
        let readyCount = manifolds.count { $0.state == .ready && $0.term != "failing" }
        let title =
            "\(wording.nouns.engine) \(self.report.state.rawValue) · \(readyCount) of \(manifolds.count) ready"
        var svg = SVGWriter(width: self.width, height: self.height, title: title)
        if self.hasLines {
            // Draw the highlighted lines last, so that no other line covers them.
            for isBlocking in [false, true] {
                for (line, path) in zip(self.lines, self.paths) where self.isBlocking(line) == isBlocking {
                    self.draw(line, path, &svg)
                }
            }
            if let failing = manifolds.first(where: \.isFailing) {
                svg.write(
                    SVGWriter.shortened("\(failing.name): \(failing.lastError ?? failing.reason ?? "")", to: 120),
                    x: 24,
                    y: 50,
                    size: 13,
                    style: "hotink"
                )
            }
        } else {
            let note =
                "\(self.lines.count) lines are left out, because the graph is too large. "
                + "Each column depends on the columns to its left."
            svg.write(note, x: 24, y: 50, style: "dim")
        }
        for slot in self.slots {
            guard let manifold = slot.manifold.map({ manifolds[$0] }) else { continue }
            svg.add(
                "rect",
                [
                    "class": "\(manifold.state.style) rim", "x": slot.x, "y": slot.y - slot.height / 2, "rx": 6,
                    "width": slot.width, "height": slot.height,
                    "stroke-dasharray": manifold.state == .unknown ? "4 3" : "none",
                ],
                tooltip: "\(manifold.name): \(manifold.detail)"
            )
            svg.write(Self.shownName(manifold), x: slot.x + 10, y: slot.y - 3, size: 13, isBold: true)
            svg.write(manifold.detail, x: slot.x + 10, y: slot.y + 13)
        }
        svg.writeLegend(
            ManifoldState.allCases.filter { state in manifolds.contains { $0.state == state } },
            y: self.height - 40,
            wording: wording
        )
        self.drawLegendOfLines(&svg, noun: wording.nouns.worker)
        return svg.finished()
    }

    /// Whether this line is a required input that keeps its manifold waiting. Such lines lead back to the root causes.
    private func isBlocking(_ line: Line) -> Bool {
        line.kind.isRequiredAtStart && self.report.manifolds[line.user].state == .waiting
            && self.report.manifolds[line.provider].state != .ready
    }

    private func draw(_ line: Line, _ path: [Int], _ svg: inout SVGWriter) {
        // Lines of different kinds end at different heights of a box.
        let offset = line.kind.offset
        let number = SVGWriter.number
        var d = ""
        for (left, right) in zip(path.map { self.slots[$0] }, path.dropFirst().map { self.slots[$0] }) {
            let start = left.x + left.width
            // A deferred input can connect two boxes of the same column. Its line then begins and ends at the right
            // side of the boxes.
            let end = left.column == right.column ? start : right.x
            let middle = left.column == right.column ? start + 40 : (start + end) / 2
            let (fromY, toY) = (number(left.y + offset), number(right.y + offset))
            d += "M\(number(left.manifold == nil ? left.x : start)) \(fromY)H\(number(start))"
            d += "C\(number(middle)) \(fromY) \(number(middle)) \(toY) \(number(end)) \(toY)"
        }
        svg.add(
            "path",
            [
                "class": self.isBlocking(line) ? "hot" : "line", "stroke-width": self.isBlocking(line) ? 2.0 : 1,
                "stroke-dasharray": line.kind.dashes, "d": d,
            ],
            tooltip: "\(self.report.manifolds[line.provider].name), \(line.kind.rawValue)"
        )
        let (provider, user) = (self.slots[line.provider], self.slots[line.user])
        // If the user is in a column to the right of the provider, the line reaches the user's box from the left.
        // Otherwise, it reaches the box from the right. The arrow points to the box in both cases.
        let isForward = provider.column < user.column
        let (x, y) = (number(isForward ? user.x : user.x + user.width), number(user.y + offset))
        svg.add("path", ["class": "tip", "d": "M\(x) \(y)l\(isForward ? -7 : 7) -4v8z"])
    }

    private func drawLegendOfLines(_ svg: inout SVGWriter, noun: String) {
        guard self.hasLines else { return }
        if self.lines.contains(where: self.isBlocking) {
            svg.write(
                "thick lines lead from a cause to the \(noun)s that wait for it",
                x: 324,
                y: self.height - 20,
                style: "hotink"
            )
        }
        let kinds = InputKind.allCases.filter { kind in self.lines.contains { $0.kind == kind } }
        for (index, kind) in kinds.enumerated() {
            let (x, y) = (24 + Double(index) * 100, self.height - 20)
            svg.add("path", ["class": "line", "stroke-dasharray": kind.dashes, "d": "M\(x) \(y - 4)h24"])
            svg.write(kind.rawValue, x: x + 30, y: y, style: "dim")
        }
    }
}

extension InputKind {
    fileprivate var dashes: String {
        switch self {
        case .required: "none"
        case .after: "12 3"
        case .optional: "2 4"
        case .deferred: "6 4"
        }
    }

    fileprivate var offset: Double {
        switch self {
        case .required, .after: 0
        case .optional: 9
        case .deferred: -9
        }
    }
}

extension ManifoldReport {
    /// The second line of text in a box: the state, details such as the time since the worker became ready, and the
    /// name of the plugin.
    fileprivate var detail: String {
        let more: String? =
            switch self.state {
            case .ready:
                self.readyForMilliseconds.map { "for \(Double($0).durationText)" }
                    .map { self.startCount > 1 ? "\($0), start \(self.startCount)" : $0 }
            case .starting, .started: self.attempt > 1 ? "attempt \(self.attempt)" : nil
            case .backingOff: "attempt \(self.attempt) in \(Double(self.retryInMilliseconds ?? 0).durationText)"
            case .parked: self.attempt > 1 ? "after \(self.attempt - 1) failures" : nil
            case .unknown: "not installed"
            case .waiting, .stopping: nil
            }
        return ([self.term, more].compactMap(\.self) + self.notes).joined(separator: " · ")
    }
}

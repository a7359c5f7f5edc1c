import HoldfastUtilities

/// A chart that shows how values change during a run of `leaseclaimer`. It is drawn as SVG. The colors are defined in
/// the page's style sheet.
struct Chart: Sendable {
    struct Point: Sendable {
        /// The time in seconds from the start of the run.
        var x: Double
        /// The value, or `nan` if there is no value at this time.
        var y: Double
    }

    struct Series: Sendable {
        enum Style: Sendable {
            case line, dashed, area
            /// Dots joined by a thin line, for series with few values.
            case points
        }

        var name: String
        var points: [Point]
        var style = Style.line
        /// Selects one of the colors in `Stylesheet`, counted from 0. If this is `nil`, the index of the series in the
        /// chart is used instead. After the last color, the first one follows again.
        var color: Int?
    }

    enum Axis: Sendable {
        case linear(String, Quantity)
        case logarithmic(String, Quantity)
    }

    var title: String
    var axis: Axis
    var series: [Series]
    /// Whether the values of the series are added up, so that each area begins where the area below it ends. All series
    /// must then have the same x values.
    var isStacked = false

    /// The chart as an `<svg>` element.
    var svg: String { Drawing(self).svg }
}

private struct Drawing {
    private static let (width, height) = (720.0, 300.0)
    private static let (left, right, bottom) = (70.0, 706.0, 256.0)

    private let chart: Chart
    /// The points to draw for each series. In a stacked chart, the values of a series include the values of all series
    /// below it.
    private let lines: [[Chart.Point]]
    private let x: Scale
    private let y: Scale
    private let yTitle: String
    private let yQuantity: Quantity
    private let top: Double

    init(_ chart: Chart) {
        self.chart = chart
        var lines = chart.series.map { chart.isStacked ? $0.points : $0.points.thinned(to: 1_200) }
        if chart.isStacked {
            for series in lines.indices.dropFirst() {
                for index in lines[series].indices { lines[series][index].y += lines[series - 1][index].y }
            }
        }
        self.lines = lines
        self.x = Scale(time: lines.joined().lazy.map(\.x))
        let values = lines.joined().lazy.map(\.y)
        switch chart.axis {
        case .linear(let title, let quantity):
            (self.yTitle, self.yQuantity) = (title, quantity)
            self.y = Scale(linear: values, quantity)
        case .logarithmic(let title, let quantity):
            (self.yTitle, self.yQuantity) = (title, quantity)
            self.y = Scale(logarithmic: values)
        }
        self.top = 34 + Double((Self.legend(chart).last?.row ?? -1) + 1) * 18
    }

    var svg: String {
        var svg = """
            <svg xmlns="http://www.w3.org/2000/svg" class="chart" viewBox="0 0 \(Int(Self.width)) \(Int(Self.height))" \
            role="img" aria-label="\(self.chart.title.escapedForMarkup)">
            """
        svg += Self.text(self.chart.title, "title", Self.left, 18, anchor: "start") + self.legend + self.grid
        // Draw the areas first, so that they do not hide the lines.
        let areas = self.lines.indices.reversed().filter { self.chart.series[$0].style == .area }
        svg += areas.map(self.area).joined() + self.lines.indices.map(self.line).joined()
        return svg + "</svg>\n"
    }

    // MARK: Positions

    private func place(_ point: Chart.Point) -> (x: Double, y: Double)? {
        guard let x = self.x.position(of: point.x), let y = self.y.position(of: point.y) else { return nil }
        return (Self.left + x * (Self.right - Self.left), Self.bottom - y * (Self.bottom - self.top))
    }

    private static func text(_ text: String, _ kind: String, _ x: Double, _ y: Double, anchor: String) -> String {
        "<text class=\"\(kind)\" x=\"\(x.text(decimals: 1))\" y=\"\(y.text(decimals: 1))\" text-anchor=\"\(anchor)\">"
            + "\(text.escapedForMarkup)</text>"
    }

    private static func gridLine(_ from: (Double, Double), _ to: (Double, Double)) -> String {
        "<path class=\"grid\" d=\"\(Self.path([from, to]))\"/>"
    }

    private static func path(_ points: [(x: Double, y: Double)]) -> String {
        let places = points.map { "\($0.x.text(decimals: 1)) \($0.y.text(decimals: 1))" }
        return places.isEmpty ? "" : "M" + places.joined(separator: "L")
    }

    // MARK: Axes and legend

    private var grid: String {
        let middle = (self.top + Self.bottom) / 2
        var grid = Self.text("time", "axis", (Self.left + Self.right) / 2, Self.bottom + 34, anchor: "middle")
        grid += """
            <text class="axis" text-anchor="middle" transform="translate(14 \(middle.text(decimals: 1))) rotate(-90)">\
            \(self.yTitle.escapedForMarkup)</text>
            """
        for tick in self.y.ticks {
            guard let y = self.place(Chart.Point(x: self.x.range.lowerBound, y: tick))?.y else { continue }
            grid += Self.gridLine((Self.left, y), (Self.right, y))
            grid += Self.text(self.yQuantity.text(tick), "tick", Self.left - 6, y + 4, anchor: "end")
        }
        for tick in self.x.ticks {
            guard let x = self.place(Chart.Point(x: tick, y: self.y.range.lowerBound))?.x else { continue }
            grid += Self.gridLine((x, self.top), (x, Self.bottom))
            grid += Self.text(Quantity.seconds.text(tick), "tick", x, Self.bottom + 16, anchor: "middle")
        }
        return grid
    }

    /// Returns the position of each series in the legend: its row, and its distance `x` from the start of the row. A
    /// series that does not fit into a row begins a new one. The width of a letter is estimated as 6.6 pixels. There is
    /// no legend if the chart has a single series and is not stacked.
    private static func legend(_ chart: Chart) -> [(series: Int, x: Double, row: Int)] {
        guard chart.series.count > 1 || chart.isStacked else { return [] }
        var (x, row) = (0.0, 0)
        return chart.series.enumerated().map { index, series in
            let width = 30 + Double(series.name.count) * 6.6
            if x > 0, x + width > Self.right - Self.left { (x, row) = (0, row + 1) }
            defer { x += width }
            return (index, x, row)
        }
    }

    private var legend: String {
        Self.legend(self.chart).map { entry in
            let (x, y) = (Self.left + entry.x, 32 + Double(entry.row) * 18)
            return "<rect class=\"\(self.color(entry.series)) swatch\" x=\"\(x.text(decimals: 1))\" y=\"\(Int(y))\""
                + " width=\"14\" height=\"4\" rx=\"2\"/>"
                + Self.text(self.chart.series[entry.series].name, "legend", x + 19, y + 6, anchor: "start")
        }.joined()
    }

    private func color(_ index: Int) -> String { "s\((self.chart.series[index].color ?? index) % Stylesheet.colors)" }

    // MARK: Series

    private func line(_ index: Int) -> String {
        let style = self.chart.series[index].style
        // Leave a gap in the line for each value that cannot be drawn.
        let parts = self.lines[index].map(self.place).split { $0 == nil }
        let path = parts.map { Self.path($0.compactMap(\.self)) }.joined()
        let kind = style == .dashed ? "dashed" : style == .points ? "thin" : ""
        let line = "<path class=\"\(self.color(index)) line \(kind)\" d=\"\(path)\"/>"
        guard style == .points else { return line }
        return line
            + self.lines[index].compactMap(self.place).map { x, y in
                "<circle class=\"\(self.color(index)) dot\" cx=\"\(x.text(decimals: 1))\" cy=\"\(y.text(decimals: 1))\" r=\"3\"/>"
            }.joined()
    }

    private func area(_ index: Int) -> String {
        let line = self.lines[index].compactMap(self.place)
        guard let first = line.first, let last = line.last else { return "" }
        let below =
            self.chart.isStacked && index > 0
            ? self.lines[index - 1].compactMap(self.place) : [(first.x, Self.bottom), (last.x, Self.bottom)]
        return "<path class=\"\(self.color(index)) area\" d=\"\(Self.path(line + below.reversed()))Z\"/>"
    }
}

extension [Chart.Point] {
    /// Reduces a long series to about `limit` points. It divides the series into sections, and keeps the lowest and the
    /// highest point of each one, so that peaks remain visible.
    func thinned(to limit: Int) -> [Chart.Point] {
        guard self.count > limit else { return self }
        let size = (self.count * 2 + limit - 1) / limit
        return stride(from: 0, to: self.count, by: size).flatMap { start -> [Chart.Point] in
            let section = self[start..<Swift.min(start + size, self.count)].filter(\.y.isFinite)
            guard let low = section.min(by: { $0.y < $1.y }), let high = section.max(by: { $0.y < $1.y }) else {
                return [self[start]]
            }
            return low.x < high.x ? [low, high] : low.x > high.x ? [high, low] : [low]
        }
    }
}

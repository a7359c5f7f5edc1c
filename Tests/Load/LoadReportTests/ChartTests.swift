import FoundationEssentials
import Testing

@testable import HoldfastLoadReport

/// These tests check the texts and the shapes of charts, but not exact positions.
@Suite("Charts and pages")
struct ChartTests {
    private func chart(
        _ series: [Chart.Series],
        axis: Chart.Axis = .linear("operations", .count),
        isStacked: Bool = false
    ) -> Chart {
        Chart(title: "Rates <&>", axis: axis, series: series, isStacked: isStacked)
    }

    private func series(_ name: String, _ values: [Double], _ style: Chart.Series.Style = .line) -> Chart.Series {
        .init(name: name, points: values.enumerated().map { .init(x: Double($0), y: $1) }, style: style)
    }

    /// The coordinates of the lines in a chart, in the order of its series. A line with missing values consists of
    /// several parts.
    private func lines(_ svg: String) -> [[[(x: Double, y: Double)]]] {
        svg.split(separator: "<path class=\"").filter { $0.prefix { $0 != "\"" }.contains(" line") }.map { path in
            (path.split(separator: "d=\"").last ?? "").prefix { $0 != "\"" }.split(separator: "M").map { part in
                part.split(separator: "L").map { point in
                    let numbers = point.split(separator: " ").compactMap { Double($0) }
                    return (numbers[0], numbers[1])
                }
            }
        }
    }

    @Test("a chart shows its title, its axes, and a name and a line for each series")
    func texts() {
        let svg = self.chart([self.series("claims", [0, 5, 10]), self.series("extends", [10, 5, 0])]).svg
        for text in ["Rates &lt;&amp;&gt;", ">operations<", ">time<", ">claims<", ">extends<", ">10<", ">2 s<"] {
            #expect(svg.contains(text), "\(text)")
        }
        #expect(self.lines(svg).count == 2)
    }

    @Test("a line has a point for each value, and larger values are higher")
    func points() throws {
        let line = try #require(self.lines(self.chart([self.series("a", [0, 5, 20, 10])]).svg).first?.first)
        #expect(line.count == 4)
        #expect(line.map(\.x) == line.map(\.x).sorted())
        #expect(line[2].y < line[3].y && line[3].y < line[1].y && line[1].y < line[0].y)
    }

    @Test("a missing value interrupts a line")
    func gap() {
        let svg = self.chart([self.series("a", [1, 1, .nan, 1, 1])]).svg
        #expect(self.lines(svg).map { $0.map(\.count) } == [[2, 2]])
    }

    @Test("on a logarithmic axis, equal factors have equal distances and zero is not drawn")
    func logarithmic() throws {
        let svg = self.chart([self.series("a", [1, 10, 100, 0])], axis: .logarithmic("ms", .milliseconds)).svg
        let line = try #require(self.lines(svg).first?.first)
        #expect(line.count == 3)
        #expect(abs((line[0].y - line[1].y) - (line[1].y - line[2].y)) < 0.2)
    }

    @Test("stacked areas are drawn on top of each other")
    func stacked() throws {
        let series = [self.series("a", [50, 50], .area), self.series("b", [50, 50], .area)]
        let lines = self.lines(self.chart(series, isStacked: true).svg)
        let (a, b) = (try #require(lines[0].first), try #require(lines[1].first))
        #expect(b[0].y < a[0].y)
    }

    @Test("charts without values, with one value or with infinite values are valid")
    func unusualValues() {
        for values in [[], [5], [.infinity, -.infinity], [.nan]] as [[Double]] {
            for axis in [Chart.Axis.linear("y", .count), .logarithmic("y", .count)] {
                let svg = self.chart([self.series("a", values, .area)], axis: axis).svg
                #expect(svg.hasSuffix("</svg>\n"))
                #expect(!svg.contains("nan") && !svg.contains("inf"))
            }
        }
    }

    @Test("a long series is reduced, but keeps its peaks")
    func thinning() {
        var points = (0..<100_000).map { Chart.Point(x: Double($0), y: 1) }
        points[54_321].y = 99
        points[54_322].y = -3
        let thinned = points.thinned(to: 1_000)
        #expect(thinned.count <= 1_000)
        #expect(thinned.map(\.y).max() == 99)
        #expect(thinned.map(\.y).min() == -3)
        #expect(thinned.map(\.x) == thinned.map(\.x).sorted())
    }

    // MARK: Pages

    private func result(_ label: String) -> LoadResult {
        var result = LoadResult()
        result.label = label
        result.seconds = (1...3).map { number in
            var second = LoadResult.Second()
            second.at = Double(number)
            second.held = 10
            var claims = LoadResult.ClassCounts()
            claims.granted = 100
            claims.p50 = 2
            claims.rejected = ["overloaded": 7]
            second.classes = ["claim": claims]
            return second
        }
        return result
    }

    @Test("the page of a run shows its verdict, its tables and the charts that have values")
    func runPage() {
        let html = [self.result("<script>")].page(title: "A & B").html
        for text in [
            "A &amp; B", "No problems were found.", ">Latency<", ">Leases<", ">Not granted<",
            "claim: overloaded",
        ] {
            #expect(html.contains(text), "\(text)")
        }
        #expect(!html.contains(">Memory<"))
        #expect(!html.contains("<script"))
        // The page must not load any other files.
        #expect(!html.contains("src=") && !html.contains("href="))
    }

    @Test("the page of several runs compares them")
    func comparisonPage() {
        let html = [self.result("api"), self.result("pubsub")].page(title: "Runs").html
        #expect(html.contains("Comparison"))
        #expect(html.contains("<th>api</th><th>pubsub</th>"))
    }
}

import Testing

@testable import HoldfastLoadReport

@Suite("Axes and numbers")
struct ScaleTests {
    @Test(
        "the ticks of an axis are round and begin at zero",
        arguments: [
            (7.0, [0.0, 2, 4, 6, 8]), (100, [0.0, 20, 40, 60, 80, 100]),
            (0.03, [0.0, 0.005, 0.01, 0.015, 0.02, 0.025, 0.03]),
        ] as [(Double, [Double])]
    )
    func ticks(highest: Double, expected: [Double]) {
        let scale = Scale(linear: [highest / 2, highest], .count)
        #expect(scale.ticks.count == expected.count)
        for (tick, expected) in zip(scale.ticks, expected) { #expect(abs(tick - expected) < 1e-9) }
    }

    @Test("the ticks of a long time axis are whole minutes")
    func minutes() {
        #expect(Scale(time: [0, 600]).ticks == [0, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600])
    }

    @Test("a logarithmic axis covers whole decades")
    func decades() {
        let scale = Scale(logarithmic: [0.3, 4_000, 0, -1])
        #expect(abs(scale.range.lowerBound - 0.1) < 1e-9)
        #expect(abs(scale.range.upperBound - 10_000) < 1e-6)
        #expect(scale.ticks.count == 6)
        #expect(scale.position(of: 0) == nil)
    }

    @Test(
        "numbers have three significant digits and a unit",
        arguments: [
            (1_250.0, .count, "1.25k"), (0, .count, "0"), (999.6, .count, "1k"), (12, .count, "12"),
            (340e6, .bytes, "340 MB"), (90, .seconds, "1m 30s"), (7_200, .seconds, "2h"), (2.5, .seconds, "2.5 s"),
            (0.25, .milliseconds, "250 µs"), (2.4, .milliseconds, "2.4 ms"), (1_500, .milliseconds, "1.5 s"),
            (12.5, .percent, "12.5 %"), (.nan, .count, "–"),
        ] as [(Double, Quantity, String)]
    )
    func quantities(value: Double, quantity: Quantity, text: String) { #expect(quantity.text(value) == text) }
}

import Testing

@testable import HoldfastLoadReport

struct QuantityTests {
    @Test(
        "numbers have three significant digits and a unit",
        arguments: [
            (1_250.0, .count, "1.25k"), (0, .count, "0"), (999.6, .count, "1k"), (12, .count, "12"),
            (340e6, .bytes, "340 MB"), (90, .seconds, "1m 30s"), (7_200, .seconds, "2h"), (2.5, .seconds, "2.5 s"),
            (0.25, .milliseconds, "250 µs"), (2.4, .milliseconds, "2.4 ms"), (1_500, .milliseconds, "1.5 s"),
            (.nan, .count, "–"),
        ] as [(Double, Quantity, String)]
    )
    func quantities(value: Double, quantity: Quantity, text: String) { #expect(quantity.text(value) == text) }
}

import Glibc

/// The scale of a chart's axis. It converts values to positions between 0 and 1, and chooses the ticks (the values that
/// have a label on the axis).
struct Scale: Sendable, Hashable {
    private let isLogarithmic: Bool
    let range: ClosedRange<Double>
    /// The values that have a label on the axis. They are round numbers within `range`, in ascending order.
    let ticks: [Double]

    /// Creates the scale of a horizontal axis, from the first to the last time. Times are in seconds.
    init(time values: some Sequence<Double>) {
        let (low, high) = Self.bounds(values, default: (0, 1))
        self.isLogarithmic = false
        self.range = low...(high > low ? high : low + 1)
        let step = Self.step(self.range.upperBound - low, .seconds, intervals: 10)
        let (first, last) = ((low / step).rounded(.up), (self.range.upperBound / step).rounded(.down))
        self.ticks = Self.multiples(of: step, from: first, to: last)
    }

    /// Creates the scale of a vertical axis that contains zero and all values. It begins and ends at a tick.
    init(linear values: some Sequence<Double>, _ quantity: Quantity) {
        let (low, high) = Self.bounds(values, default: (0, 1))
        let (bottom, top) = (min(low, 0), high > min(low, 0) ? high : min(low, 0) + 1)
        let step = Self.step(top - bottom, quantity, intervals: 6)
        self.isLogarithmic = false
        self.ticks = Self.multiples(of: step, from: (bottom / step).rounded(.down), to: (top / step).rounded(.up))
        self.range = self.ticks[0]...self.ticks[self.ticks.count - 1]
    }

    /// Creates the scale of a logarithmic vertical axis. It begins and ends at a power of ten. Zero and negative values
    /// cannot be drawn on it.
    init(logarithmic values: some Sequence<Double>) {
        let (low, high) = Self.bounds(values.lazy.filter { $0 > 0 }, default: (1, 10))
        let first = Int(log10(low * 1.000_001).rounded(.down))
        let last = max(Int(log10(high * 0.999_999).rounded(.up)), first + 1)
        self.isLogarithmic = true
        self.range = pow(10, Double(first))...pow(10, Double(last))
        let factors: [Double] = last - first <= 2 ? [1, 2, 5] : [1]
        self.ticks =
            (first..<last).flatMap { decade in factors.map { $0 * pow(10, Double(decade)) } } + [range.upperBound]
    }

    /// Returns the position of a value: 0 at the start of the axis, and 1 at its end. Returns `nil` if the value cannot
    /// be drawn.
    func position(of value: Double) -> Double? {
        guard value.isFinite, !self.isLogarithmic || value > 0 else { return nil }
        let (low, high) = (self.range.lowerBound, self.range.upperBound)
        return self.isLogarithmic ? log10(value / low) / log10(high / low) : (value - low) / (high - low)
    }

    private static func bounds(_ values: some Sequence<Double>, default: (Double, Double)) -> (Double, Double) {
        let finite = values.lazy.filter(\.isFinite)
        guard let low = finite.min(), let high = finite.max() else { return `default` }
        return (low, high)
    }

    /// Returns the distance between two ticks: the smallest round number that divides `span` into at most `intervals`
    /// parts.
    private static func step(_ span: Double, _ quantity: Quantity, intervals: Double) -> Double {
        let smallest = span / intervals * 0.999_999
        let minutes: [Double] = [10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200, 21_600, 86_400]
        if quantity == .seconds, span > 60, let step = minutes.first(where: { $0 >= smallest }) { return step }
        let power = pow(10, log10(smallest).rounded(.down))
        return [1, 2, 5].map { $0 * power }.first { $0 >= smallest } ?? power * 10
    }

    private static func multiples(of step: Double, from first: Double, to last: Double) -> [Double] {
        stride(from: first, through: last, by: 1).map { $0 * step }
    }
}

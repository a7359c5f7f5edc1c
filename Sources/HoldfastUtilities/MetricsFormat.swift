/// A text format for metrics. The raw value is its HTTP content type.
package enum MetricsFormat: String, Sendable {
    case prometheus = "text/plain; version=0.0.4; charset=utf-8"
    case openMetrics = "application/openmetrics-text; version=1.0.0; charset=utf-8"

    /// Chooses OpenMetrics if the client accepts it, and does not prefer plain text.
    ///
    /// - Parameter accept: the value of the HTTP header `Accept`; see RFC 9110, section 12.5.1.
    package init(accept: String) {
        let ranges = accept.lowercased().filter { !$0.isWhitespace }.split(separator: ",").map {
            $0.split(separator: ";")
        }
        func quality(of type: String) -> Double {
            ranges.filter { $0.first == type[...] }
                .map { $0.first { $0.hasPrefix("q=") }.flatMap { Double($0.dropFirst(2)) } ?? 1 }.max() ?? 0
        }
        let openMetrics = quality(of: "application/openmetrics-text")
        self = openMetrics > 0 && openMetrics >= quality(of: "text/plain") ? .openMetrics : .prometheus
    }
}

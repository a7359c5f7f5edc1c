import DependencyEngine
import HoldfastUtilities

/// Writes an SVG picture. It contains no scripts or links, and is readable on a light and on a dark background.
struct SVGWriter {
    private(set) var text: String

    init(width: Double, height: Double, title: String) {
        let size = "width=\"\(Self.number(width))\" height=\"\(Self.number(height))\""
        self.text = """
            <svg xmlns="http://www.w3.org/2000/svg" \(size) viewBox="0 0 \(Self.number(width)) \(Self.number(height))" \
            role="img" font-family="Arial, Helvetica, 'Liberation Sans', sans-serif">
            <title>\(title.escapedForMarkup)</title>
            <style>
            \(Self.style)
            </style>
            <rect class="page" \(size)/>

            """
        self.write(title, x: 24, y: 30, size: 15, isBold: true)
    }

    /// Adds an element.
    ///
    /// - Parameter tooltip: A text that browsers show when the pointer is on the element.
    mutating func add(
        _ element: String,
        _ attributes: KeyValuePairs<String, any CustomStringConvertible>,
        content: String = "",
        tooltip: String? = nil
    ) {
        let attributes = attributes.map { name, value in
            " \(name)=\"\((value as? Double).map { Self.number($0) } ?? value.description.escapedForMarkup)\""
        }
        let title = tooltip.map { "<title>\($0.escapedForMarkup)</title>" } ?? ""
        self.text += "<\(element)\(attributes.joined())>\(title)\(content.escapedForMarkup)</\(element)>\n"
    }

    mutating func write(
        _ words: String,
        x: Double,
        y: Double,
        size: Double = 11,
        style: String = "ink",
        anchor: String = "start",
        isBold: Bool = false
    ) {
        self.add(
            "text",
            [
                "class": style, "x": x, "y": y, "font-size": size, "text-anchor": anchor,
                "font-weight": isBold ? "bold" : "normal",
            ],
            content: words
        )
    }

    /// Draws a legend with the colours of these states, in one row.
    mutating func writeLegend(_ states: [ManifoldState], y: Double, wording: any EngineWording) {
        for (index, state) in states.enumerated() {
            let x = 24 + Double(index) * 100
            self.add("rect", ["class": "\(state.style) rim", "x": x, "y": y - 10, "width": 24, "height": 12, "rx": 3])
            self.write(wording.name(of: state), x: x + 30, y: y, style: "dim")
        }
    }

    func finished() -> String { self.text + "</svg>\n" }

    /// Returns a number as text, rounded to one decimal.
    static func number(_ value: Double) -> String { "\((value * 10).rounded() / 10)" }

    /// Estimates the width of a text in Arial, in pixels. The real width is usually smaller.
    static func width(of text: String, size: Double) -> Double {
        text.unicodeScalars.reduce(0) { $0 + ($1.value < 0x1100 ? 0.62 : 1) } * size
    }

    /// Returns the text. If it is longer than `count` characters, returns only its beginning, followed by "…".
    static func shortened(_ text: String, to count: Int) -> String {
        text.count > count ? text.prefix(count - 1) + "…" : text
    }

    private static let style: String = {
        let light = ManifoldState.allCases.map { ".\($0.style){fill:\($0.lightColor)}" }.joined()
        let dark = ManifoldState.allCases.map { ".\($0.style){fill:\($0.darkColor)}" }.joined()
        return """
            .page{fill:#ffffff}.ink{fill:#1b1f24}.dim{fill:#57606a}.line{stroke:#6b7683;fill:none}.tip{fill:#6b7683}
            .rim{stroke:#6b7683}.rule{stroke:#d5dae0}.bar{fill:#c9d1da}.hot{stroke:#c2255c;fill:none}.hotink{fill:#b01e50}
            \(light)
            @media (prefers-color-scheme:dark){
            .page{fill:#15191e}.ink{fill:#eef1f4}.dim{fill:#a5b0bb}.line{stroke:#8b97a4}.tip{fill:#8b97a4}
            .rim{stroke:#8b97a4}.rule{stroke:#333b44}.bar{fill:#46515d}.hot{stroke:#ff7aa8}.hotink{fill:#ff8fb5}
            \(dark)
            }
            """
    }()
}

extension ManifoldState {
    /// The name of the CSS class for this state.
    var style: String { self == .backingOff ? "backingOff" : self.rawValue }

    /// The background colour for dark text. Green means running, blue starting and yellow stopping. Orange and red need
    /// attention.
    var lightColor: String {
        switch self {
        case .ready: "#9fd8a4"
        case .started: "#d3e89a"
        case .starting: "#9ec9f2"
        case .stopping: "#f6d88a"
        case .waiting: "#dfe3e8"
        case .backingOff: "#f3b27a"
        case .parked: "#ee9a94"
        case .unknown: "#ffffff"
        }
    }

    /// The background colour for light text.
    var darkColor: String {
        switch self {
        case .ready: "#2b6a35"
        case .started: "#5a6b1d"
        case .starting: "#22578c"
        case .stopping: "#7a5b10"
        case .waiting: "#3c444d"
        case .backingOff: "#8a4a14"
        case .parked: "#8c322c"
        case .unknown: "#15191e"
        }
    }
}

// MARK: Times

extension Double {
    /// This number of milliseconds as text, such as `0.42 ms`, `38 ms`, `1.5 s`, `2 m 5 s` or `3 h 20 m`.
    var durationText: String {
        func rounded(_ value: Double, _ factor: Double) -> String {
            let text = "\((value * factor).rounded() / factor)"
            return text.hasSuffix(".0") ? String(text.dropLast(2)) : text
        }
        switch self {
        case ..<10: return "\(rounded(self, 100)) ms"
        case ..<100: return "\(rounded(self, 10)) ms"
        case ..<1_000: return "\(rounded(self, 1)) ms"
        case ..<60_000: return "\(rounded(self / 1000, 10)) s"
        default: break
        }
        let seconds = Int(Swift.min(self / 1000, 1e15))
        let (large, small) =
            switch seconds {
            case ..<3_600: ("\(seconds / 60) m", (seconds % 60, "s"))
            case ..<86_400: ("\(seconds / 3_600) h", (seconds / 60 % 60, "m"))
            default: ("\(seconds / 86_400) d", (seconds / 3_600 % 24, "h"))
            }
        return small.0 == 0 ? large : "\(large) \(small.0) \(small.1)"
    }
}

extension Duration {
    /// This duration in milliseconds, rounded to whole microseconds.
    var roundedMilliseconds: Double { (self / .microseconds(1)).rounded() / 1000 }
}

import HoldfastUtilities

/// A report as an HTML page. The page is a single file that needs no other files.
package struct Page: Sendable {
    package struct Section: Sendable {
        var title: String
        var blocks: [Block]

        package init(_ title: String, _ blocks: [Block]) {
            self.title = title
            self.blocks = blocks
        }
    }

    package enum Block: Sendable {
        case text(String)
        /// Text in green if `isGood` is true, and in red otherwise.
        case verdict(String, isGood: Bool)
        case table(Table)
        /// The charts of one result. If there are several results, the charts compare them.
        case charts([LoadResult])
    }

    private let title: String
    /// The paragraph under the title.
    private let lead: String
    package var sections: [Section]

    package init(_ title: String, lead: String = "", sections: [Section] = []) {
        self.title = title
        self.lead = lead
        self.sections = sections
    }

    /// The content of the HTML file.
    package var html: String {
        let title = self.title.escapedForMarkup
        let lead = self.lead.isEmpty ? "" : "<p class=\"lead\">\(self.lead.escapedForMarkup)</p>\n"
        let sections = self.sections.map { section in
            "<section><h2>\(section.title.escapedForMarkup)</h2>\n\(section.blocks.map(\.html).joined())</section>\n"
        }
        return """
            <!doctype html>
            <html lang="en"><head><meta charset="utf-8"><title>\(title)</title>
            <meta name="viewport" content="width=device-width,initial-scale=1">
            <style>
            \(Stylesheet.text)</style></head><body>
            <h1>\(title)</h1>
            \(lead)\(sections.joined())</body></html>

            """
    }
}

extension Page.Block {
    fileprivate var html: String {
        switch self {
        case .text(let text): "<p>\(text.escapedForMarkup)</p>\n"
        case .verdict(let text, let isGood):
            "<p class=\"\(isGood ? "good" : "bad")\"><strong>\(text.escapedForMarkup)</strong></p>\n"
        case .table(let table): table.html
        case .charts(let results):
            "<div class=\"charts\">\(results.charts.map { "<figure>\($0.svg)</figure>\n" }.joined())</div>\n"
        }
    }
}

/// A table of text. On a page, the first column is aligned to the left, and all others are aligned to the right,
/// because most of them contain numbers.
package struct Table: Sendable, Hashable {
    /// The titles of the columns. Empty for a table without a header.
    package var columns: [String]
    package var rows: [[String]]

    package init(_ columns: [String], _ rows: [[String]]) {
        self.columns = columns
        self.rows = rows
    }

    fileprivate var html: String {
        func cells(_ cells: [String], _ tag: String) -> String {
            "<tr>\(cells.map { "<\(tag)>\($0.escapedForMarkup)</\(tag)>" }.joined())</tr>\n"
        }
        return "<div class=\"wide\"><table><thead>\(cells(self.columns, "th"))</thead><tbody>\n"
            + self.rows.map { cells($0, "td") }.joined() + "</tbody></table></div>\n"
    }
}

enum Stylesheet {
    /// The number of colors for the series of a chart. Each color has a CSS class: `s0`, `s1` and so on.
    static let colors = 8

    static let text = """
        :root{color-scheme:light dark;--back:#fff;--ink:#1f2937;--soft:#6b7280;--rule:#e5e7eb;--s0:#2563eb;--s1:#ea580c;
        --s2:#16a34a;--s3:#dc2626;--s4:#7c3aed;--s5:#0891b2;--s6:#b45309;--s7:#64748b}
        @media (prefers-color-scheme:dark){:root{--back:#111827;--ink:#e5e7eb;--soft:#9ca3af;--rule:#374151;--s0:#60a5fa;
        --s1:#fb923c;--s2:#4ade80;--s3:#f87171;--s4:#a78bfa;--s5:#22d3ee;--s6:#fbbf24;--s7:#94a3b8}}
        .s0{--c:var(--s0)}.s1{--c:var(--s1)}.s2{--c:var(--s2)}.s3{--c:var(--s3)}
        .s4{--c:var(--s4)}.s5{--c:var(--s5)}.s6{--c:var(--s6)}.s7{--c:var(--s7)}
        .chart{font:11px system-ui,sans-serif;background:var(--back);width:100%;height:auto}
        .chart text{fill:var(--soft)}.chart .title{fill:var(--ink);font-size:13px;font-weight:600}
        .chart .legend{fill:var(--ink)}.chart .grid{stroke:var(--rule);stroke-width:1}
        .chart .line{fill:none;stroke:var(--c);stroke-width:1.6;stroke-linejoin:round}
        .chart .dashed{stroke-dasharray:5 4}.chart .thin{stroke-width:1}
        .chart .area{fill:var(--c);fill-opacity:.25;stroke:none}.chart .dot,.chart .swatch{fill:var(--c)}
        body{background:var(--back);color:var(--ink);font:15px/1.5 system-ui,sans-serif;max-width:1180px;margin:2rem auto;
        padding:0 1rem}h1{font-size:1.6rem}h2{font-size:1.2rem;margin-top:2.2rem;border-bottom:1px solid var(--rule)}
        p.lead{color:var(--soft)}figure{margin:1rem 0}.good{color:var(--s2)}.bad{color:var(--s3)}
        .charts{display:grid;grid-template-columns:repeat(auto-fit,minmax(480px,1fr));gap:.5rem 1.5rem}
        .wide{overflow-x:auto;margin:1rem 0}table{border-collapse:collapse;font-size:.9rem;font-variant-numeric:tabular-nums}
        th,td{padding:.2rem .8rem;text-align:right;border-bottom:1px solid var(--rule)}
        th:first-child,td:first-child{text-align:left;padding-left:0}th{color:var(--soft);font-weight:600}

        """
}

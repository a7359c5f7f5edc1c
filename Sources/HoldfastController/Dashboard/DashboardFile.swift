import HoldfastCDashboard
import HoldfastUtilities

/// A file of the web page that each controller serves. `CDashboard` compiles the folder `Page` into the program.
package struct DashboardFile: Sendable {
    package let type: String
    package let bytes: [UInt8]

    private init(type: String, text: String) {
        self.type = type
        self.bytes = Array(text.utf8)
    }

    /// The content security policy. The page can load only these files, and connect only to its own controller.
    package static let policy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
        + "form-action 'none'; frame-ancestors 'none'"

    /// The files by the path of their URL.
    package static let all: [String: DashboardFile] = [
        "/": .init(
            type: "text/html",
            text: String(cString: dashboard_index_html).replacing("VERSION", with: programVersion)
        ),
        "/style.css": .init(type: "text/css", text: String(cString: dashboard_style_css)),
        "/icon.svg": .init(type: "image/svg+xml", text: String(cString: dashboard_icon_svg)),
        // Browsers request this path when they show a plain text file such as `/monitoring.txt`, because only an HTML
        // page can name its own icon.
        "/favicon.ico": .init(type: "image/svg+xml", text: String(cString: dashboard_icon_svg)),
        "/monitoring.txt": .init(type: "text/plain", text: String(cString: dashboard_operations_md)),
        "/openapi.yaml": .init(type: "application/yaml", text: String(cString: dashboard_openapi_yaml)),
        "/app.js": .init(type: "text/javascript", text: String(cString: dashboard_app_js)),
        "/api.js": .init(type: "text/javascript", text: String(cString: dashboard_api_js)),
        "/dom.js": .init(type: "text/javascript", text: String(cString: dashboard_dom_js)),
        "/cluster.js": .init(type: "text/javascript", text: String(cString: dashboard_cluster_js)),
        "/leases.js": .init(type: "text/javascript", text: String(cString: dashboard_leases_js)),
        "/workers.js": .init(type: "text/javascript", text: String(cString: dashboard_workers_js)),
    ]
}

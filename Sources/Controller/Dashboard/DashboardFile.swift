import Utilities

/// A file of the web page that each controller serves. SwiftPM compiles the folder `Page` into the program.
package struct DashboardFile: Sendable {
    package let type: String
    package let bytes: [UInt8]

    /// The content security policy. The page can load only these files, and connect only to its own controller.
    package static let policy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
        + "form-action 'none'; frame-ancestors 'none'"

    /// The files by the path of their URL.
    package static let all: [String: DashboardFile] = [
        "/": .init(
            type: "text/html",
            bytes: Array(
                String(decoding: PackageResources.index_html, as: UTF8.self).replacing("VERSION", with: programVersion)
                    .utf8
            )
        ),
        "/style.css": .init(type: "text/css", bytes: PackageResources.style_css),
        "/icon.svg": .init(type: "image/svg+xml", bytes: PackageResources.icon_svg),
        // Browsers request this path for the guide, which is not HTML.
        "/favicon.ico": .init(type: "image/svg+xml", bytes: PackageResources.icon_svg),
        "/operations.txt": .init(type: "text/plain", bytes: PackageResources.operations_md),
        "/openapi.yaml": .init(type: "application/yaml", bytes: PackageResources.openapi_yaml),
        "/app.js": .init(type: "text/javascript", bytes: PackageResources.app_js),
        "/api.js": .init(type: "text/javascript", bytes: PackageResources.api_js),
        "/dom.js": .init(type: "text/javascript", bytes: PackageResources.dom_js),
        "/cluster.js": .init(type: "text/javascript", bytes: PackageResources.cluster_js),
        "/leases.js": .init(type: "text/javascript", bytes: PackageResources.leases_js),
        "/workers.js": .init(type: "text/javascript", bytes: PackageResources.workers_js),
    ]
}

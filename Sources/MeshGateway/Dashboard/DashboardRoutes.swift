internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
public import MeshAgents
internal import MeshCore
internal import NIOCore

/// The dashboard's files, and the graphs that it draws. The files hold no data, so they need no credentials.
public struct DashboardRoutes: RouteGroup {
    /// Only this node's files and API. Trusted types make the browser refuse to parse any string as HTML.
    private static let policy = """
        default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
        form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'
        """

    private static let mediaTypes: [Substring: String] = [
        "html": "text/html", "css": "text/css", "js": "text/javascript", "svg": "image/svg+xml",
    ]

    private static let files: [String: [UInt8]] = [
        "actions.js": PackageResources.actions_js,
        "agents.js": PackageResources.agents_js,
        "api.js": PackageResources.api_js,
        "app.js": PackageResources.app_js,
        "attachments.js": PackageResources.attachments_js,
        "base.css": PackageResources.base_css,
        "builder-diff.js": PackageResources.builder_diff_js,
        "builder-draft.js": PackageResources.builder_draft_js,
        "builder-editor.js": PackageResources.builder_editor_js,
        "builder-fields.js": PackageResources.builder_fields_js,
        "builder-flow.js": PackageResources.builder_flow_js,
        "builder-form.js": PackageResources.builder_form_js,
        "builder.css": PackageResources.builder_css,
        "builder.js": PackageResources.builder_js,
        "chart.js": PackageResources.chart_js,
        "chat.css": PackageResources.chat_css,
        "chat.js": PackageResources.chat_js,
        "compare.js": PackageResources.compare_js,
        "controls.js": PackageResources.controls_js,
        "cost.js": PackageResources.cost_js,
        "deadletters.js": PackageResources.deadletters_js,
        "diff.js": PackageResources.diff_js,
        "documents.js": PackageResources.documents_js,
        "dom.js": PackageResources.dom_js,
        "download.js": PackageResources.download_js,
        "evaluate.css": PackageResources.evaluate_css,
        "evaluate.js": PackageResources.evaluate_js,
        "form.js": PackageResources.form_js,
        "format.js": PackageResources.format_js,
        "graph.js": PackageResources.graph_js,
        "icon.svg": PackageResources.icon_svg,
        "inbox.js": PackageResources.inbox_js,
        "index.html": PackageResources.index_html,
        "markdown.js": PackageResources.markdown_js,
        "mesh.js": PackageResources.mesh_js,
        "pages.css": PackageResources.pages_css,
        "progress.js": PackageResources.progress_js,
        "prompt.js": PackageResources.prompt_js,
        "run.js": PackageResources.run_js,
        "runs.css": PackageResources.runs_css,
        "runs.js": PackageResources.runs_js,
        "schedules.js": PackageResources.schedules_js,
        "selection.js": PackageResources.selection_js,
        "sessions.js": PackageResources.sessions_js,
        "step.js": PackageResources.step_js,
        "trace.js": PackageResources.trace_js,
        "waterfall.js": PackageResources.waterfall_js,
        "widgets.js": PackageResources.widgets_js,
        "workers.js": PackageResources.workers_js,
    ]

    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        // The router writes the empty segment of `/ui/` as `%`.
        for path in ["/ui", "/ui/%"] {
            routes.add(.get, path, label: "ui", access: .anyone) { _ in try Self.file("index.html") }
        }
        routes.add(.get, "/ui/{file}", label: "ui", access: .anyone) { try Self.file($0["file"]) }
        routes.add(.get, "/v1/agents/{name}/graph", label: "agents", access: .read, on: self.engine) {
            .json(try $0.agents(self.engine).graph(of: $0["name"]))
        }
    }

    private static func file(_ name: String) throws -> Response {
        guard let bytes = self.files[name], let type = self.mediaTypes[name.split(separator: ".").last ?? ""] else {
            throw MeshError(.notFound, "the dashboard has no file '\(name.prefix(64))'", hint: "open /ui")
        }
        let headers: HTTPFields = [
            .contentType: "\(type); charset=utf-8", .contentSecurityPolicy: self.policy,
            .xContentTypeOptions: "nosniff", .cacheControl: "no-cache",
        ]
        return Response(status: .ok, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: bytes)))
    }
}

internal import HTTPTypes
internal import HummingbirdCore
public import MeshAPI
internal import MeshCore
internal import MeshDocuments
public import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuns
internal import Synchronization

/// Drafts of agents and flows: open, edit, check, run and apply. The node keeps no draft; each request carries its text.
public struct DraftRoutes: RouteGroup {
    /// The names that this node is applying, between the check of their version and the change.
    private final class Applying: Sendable {
        let names = Mutex<Set<String>>([])
    }

    private static let editsMax = 64

    private let engine: Engine
    private let control: any NodeControl
    private let audit: AuditLog
    private let decode: DefinitionDecoder
    private let applying = Applying()

    public init(_ engine: Engine, _ control: any NodeControl, audit: AuditLog, decode: @escaping DefinitionDecoder) {
        self.engine = engine
        self.control = control
        self.audit = audit
        self.decode = decode
    }

    public func register(in routes: inout Routes) {
        routes.add(.post, "/v1/drafts", label: "drafts", teams: .scoped, options: .body, on: self.engine) {
            try await self.check($0)
        }
        routes.add(.get, "/v1/drafts/{name}", label: "drafts", teams: .scoped, on: self.engine) {
            try await self.open($0)
        }
        routes.add(
            .put, "/v1/drafts/{name}", label: "apply", teams: .scoped, options: [.body, .uninterrupted], on: self.engine
        ) {
            try await self.apply($0)
        }
        routes.add(.post, "/v1/drafts/{name}/run", label: "run", teams: .scoped, options: .largeBody, on: self.engine) {
            try await self.run($0)
        }
    }

    private func open(_ request: RoutedRequest) async throws -> Response {
        struct Opened: Encodable {
            @Nullable var definition: String?
            var kind: String
            var version: UInt64
            @Nullable var readOnly: Drafts.ReadOnly?

            enum CodingKeys: String, CodingKey {
                case definition, kind, version
                case readOnly = "read_only"
            }
        }
        let name = request["name"]
        guard request.caller.mayUse(name), let (view, definition) = await self.drafts(request).applied(name) else {
            throw MeshError(
                .notFound, "there is no agent '\(name.prefix(64))' that this key may edit",
                hint: "'meshnode get agents' lists them")
        }
        var text: String?
        do throws(DocumentError) {
            if Drafts.kinds.contains(view.kind) {
                text = try SecretMasks(of: [definition]).hiding(inYAML: YAMLEditor(view.source).text)
            }
        } catch { throw MeshError(error) }
        return .json(
            Opened(definition: text, kind: view.kind, version: view.version, readOnly: Drafts.readOnly(definition)))
    }

    private func check(_ request: RoutedRequest) async throws -> Response {
        let (given, body) = try Self.body(of: request, with: ["edits"])
        var text = given
        let drafts = self.drafts(request)
        let edits = try Self.edits(body["edits"] ?? .null)
        do throws(DocumentError) {
            if !edits.isEmpty {
                var editor = try YAMLEditor(text)
                for edit in edits { try editor.apply(edit) }
                text = editor.text
            }
            if request.headers[.accept]?.contains("yaml") == true {
                return .text(try await drafts.definitions.masks(for: text).restoring(text), type: "application/yaml")
            }
        } catch { throw MeshError(error) }
        return .json(try await DraftReport(of: text, drafts))
    }

    private func apply(_ request: RoutedRequest) async throws -> Response {
        let (text, body) = try Self.body(of: request, with: ["version"])
        let name = request["name"]
        let drafts = self.drafts(request)
        let stated = body["version"] ?? .null
        guard stated == .null || stated.integer ?? 0 > 0 else {
            throw MeshError(.invalidArgument, "'version' is the one that the draft began with, or null for a new name")
        }
        let expected = stated.integer.map { UInt64($0) }
        let checked = try await drafts.check(text, named: name)
        guard self.applying.names.withLock({ $0.insert(name).inserted }) else {
            throw MeshError(.conflict, "someone else is applying \(name) at this moment", hint: "read it again")
        }
        defer { self.applying.names.withLock { _ = $0.remove(name) } }
        let applied = await drafts.applied(name)
        if let refusal = applied.flatMap({ Drafts.readOnly($0.definition) }) {
            throw MeshError(.conflict, refusal.message, hint: refusal.hint)
        }
        guard applied?.view.version == expected else {
            let what = applied == nil ? "was deleted meanwhile" : expected == nil ? "exists" : "was changed meanwhile"
            throw MeshError(
                .conflict, "\(name) \(what)" + (applied.map { ", at version \($0.view.version)" } ?? ""),
                hint: "compare the draft with GET /v1/drafts/\(name), and send that version to replace it")
        }
        let known = request.agents(self.engine).namespaces.mesh.allDefinitions[checked.given.name]?.version ?? 0
        var view = try await drafts.definitions.apply([checked.given])[0]
        // The table has no conditional write, and this node's copy may lag by a moment.
        if view.change != "unchanged", view.version > known + 1 {
            view.warnings =
                ["it has replaced version \(view.version - 1), which another node applied at the same moment"]
                + (view.warnings ?? [])
        }
        let masks = SecretMasks(of: [checked.given])
        (view.source, view.warnings) = (text, view.warnings?.map { masks.hiding($0) })
        return .json(view)
    }

    private func run(_ request: RoutedRequest) async throws -> Response {
        var request = request
        let service = request.agents(self.engine)
        let (text, body) = try Self.body(of: request, with: nil)
        request.body = JSON.encode(JSONValue.object(body))
        var call = try RunCall(request, for: service)
        let draft = try await self.drafts(request).draft(from: text, named: request["name"])
        call.start.draft = draft
        try service.check(call.start)
        var entry = AuditEntry(
            .draftRun, AgentCatalog.key(of: request["name"]), details: ["draft": .string(draft.fingerprint)])
        entry.namespace = request.caller.namespace ?? service.permissions.namespace(of: request["name"])
        try await self.audit.recording([entry]) {}
        return try await AgentRoutes.run(call, service)
    }

    private func drafts(_ request: RoutedRequest) -> Drafts { Drafts(self.control, self.decode, request) }

    /// The draft's text, and the other fields. Nil admits any.
    private static func body(of request: RoutedRequest, with known: [String]?) throws(MeshError) -> (String, JSONObject)
    {
        guard var body = (try? JSON.decode(JSONValue.self, from: request.body))?.object,
            let text = body.removeValue(forKey: "definition")?.string
        else {
            throw MeshError(
                .invalidArgument, "the body must be a JSON object whose 'definition' is a string",
                hint: #"send the YAML as in {"definition": "apiVersion: meshnode/v1\nkind: Agent\n…"}"#)
        }
        if let known, let field = body.keys.first(where: { !known.contains($0) }) {
            throw MeshError(
                .invalidArgument, "the body has an unknown field '\(field.prefix(64))'",
                hint: "its fields are definition, \(known.joined(separator: ", "))")
        }
        return (text, body)
    }

    private static func edits(_ json: JSONValue) throws(MeshError) -> [YAMLEdit] {
        let list = json == .null ? [] : json.array
        guard let list, list.count <= Self.editsMax else {
            throw MeshError(.invalidArgument, "'edits' must be a list of at most \(Self.editsMax)")
        }
        var edits: [YAMLEdit] = []
        for (index, edit) in list.enumerated() {
            let path = (edit["path"]?.array ?? []).map { step -> YAMLEdit.Step? in
                step.string.map(YAMLEdit.Step.key) ?? step.integer.map(YAMLEdit.Step.index)
            }
            guard edit.object?.count == 2, !path.isEmpty, path.allSatisfy({ $0 != nil }), let change = Self.change(edit)
            else {
                throw MeshError(
                    .invalidArgument, "edits[\(index)] is invalid",
                    hint: #"give a path such as ["spec", "tools", 0], and one of value, number, remove and move_down"#)
            }
            edits.append(YAMLEdit(change, at: path.compactMap(\.self)))
        }
        return edits
    }

    private static func change(_ edit: JSONValue) -> YAMLEdit.Change? {
        if let value = edit["value"] { return .set(value) }
        // A text, since JavaScript cannot send 1.0. One that is no number stays a string, for the check to report.
        if let text = edit["number"]?.string {
            return .set(JSONNumber(text).map(JSONValue.numeral) ?? .string(text))
        }
        return edit["remove"] == true ? .remove : edit["move_down"] == true ? .moveDown : nil
    }
}

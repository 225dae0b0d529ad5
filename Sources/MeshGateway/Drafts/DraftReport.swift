internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshRuns

/// What an editor shows of a draft: the answer of `POST /v1/drafts`.
struct DraftReport: Encodable {
    private var definition: String
    private var valid = false
    @Nullable private var name: String?
    @Nullable private var kind: String?
    private var errors: [DraftProblem] = []
    private var warnings: [DraftProblem] = []
    /// See `Document.written`. Null if the text is not YAML.
    private var document = JSONValue.null
    /// By the path of each value.
    private var lines: [String: Int] = [:]
    @Nullable private var contract: AgentContract?
    @Nullable private var graph: JSONValue?
    /// The version of the applied definition of this name.
    @Nullable private var version: UInt64?
    @Nullable private var readOnly: Drafts.ReadOnly?

    private enum CodingKeys: String, CodingKey {
        case definition, valid, name, kind, errors, warnings, document, lines, contract, graph, version
        case readOnly = "read_only"
    }

    init(of text: String, _ drafts: Drafts) async throws {
        self.definition = text
        let parts = (try? DocumentParser.parse(Array(text.utf8))) ?? []
        let document = parts.count == 1 ? parts[0].document : nil
        let values = document?.descendants() ?? []
        self.document = document?.written ?? .null
        self.lines = Dictionary(values.map { ($0.name, $0.place.line) }) { first, _ in first }
        (self.name, self.kind) = (self.document["metadata"]?["name"]?.string, self.document["kind"]?.string)
        if let name = self.name, let applied = await drafts.applied(name) {
            self.version = applied.view.version
            self.readOnly = Drafts.readOnly(applied.definition)
        }
        do {
            let checked = try await drafts.check(text)
            self.valid = true
            self.name = checked.view.name
            self.kind = checked.view.kind
            self.warnings = ((checked.view.warnings ?? []) + values.compactMap(Self.numberWarning)).map {
                DraftProblem($0, among: values)
            }
            self.contract = AgentDefinitions.contracts(of: [checked.adopted]).values.first
            self.graph = FlowSpec(checked.adopted).map { FlowGraph($0).json }
        } catch let error as MeshError where [.invalidArgument, .conflict, .tooLarge].contains(error.code) {
            self.errors = [DraftProblem(error.message, hint: error.hint, among: values)]
        } catch let error as AccessError {
            self.errors = [DraftProblem(error.message, hint: error.hint, among: values)]
        }
    }

    /// Applying passes a model's parameters on unchecked, so `0,7` would only fail at the provider.
    private static func numberWarning(about value: Document.Descendant) -> String? {
        guard value.name.hasPrefix("spec.model."),
            [".temperature", ".max_tokens"].contains(where: value.name.hasSuffix),
            case .scalar(let text) = value.value.content, Double(text) == nil
        else { return nil }
        return "\(value.name) is not a number, so the provider will refuse it; write digits with a decimal point"
    }
}

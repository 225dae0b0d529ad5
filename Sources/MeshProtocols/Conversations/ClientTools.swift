internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshRuns

/// The client's tools of one request, and the functions that a model gets for them.
struct ClientTools: Sendable {
    /// Where a protocol declares tools.
    struct List {
        var entries: [JSONValue]
        /// Names the list in errors.
        var place: String
        /// Its tools replace earlier ones of the same name, as those that a conversation loads do.
        var replaces = false
    }

    /// Providers take no more.
    static let agentLimit = 128
    static let servedLimit = 1_024

    private let kinds: [ClientTool.Kind]
    private let limit: Int
    private var tools: [String: ClientTool] = [:]
    private(set) var functions: [ClientRequest.Tool] = []

    /// - Parameter kinds: those whose calls the protocol can express.
    init(of kinds: [ClientTool.Kind] = ClientTool.Kind.allCases, limit: Int = ClientTools.agentLimit) {
        self.kinds = kinds
        self.limit = limit
    }

    /// The tool behind a function that the model has called.
    subscript(function: String) -> ClientTool {
        self.tools[function] ?? ClientTool(.function, in: ["name": .string(function)])
    }

    /// Tools that only OpenAI's servers execute are passed over.
    mutating func read(_ list: List, _ parameters: inout Parameters) throws(MeshError) {
        for (index, entry) in list.entries.enumerated() {
            let place = "\(list.place)[\(index)]"
            // Only the Responses API has namespaces.
            guard entry["type"] == "namespace", self.kinds == ClientTool.Kind.allCases else {
                try self.add(entry, at: place, replaces: list.replaces, &parameters)
                continue
            }
            guard let namespace = entry["name"]?.string, let members = entry["tools"]?.array else {
                try parameters.refuse(place, "needs the string 'name' and the list 'tools'")
                continue
            }
            // It may be long, so only the first tool has it.
            let about = entry["description"]?.string ?? ""
            let preface = about.isEmpty ? "" : "About all tools of \(namespace): \(about)\n\n"
            for (position, member) in members.enumerated() {
                try self.add(
                    member, at: "\(place).tools[\(position)]", namespace: namespace,
                    preface: position == 0 ? preface : "", replaces: list.replaces, &parameters)
            }
        }
    }

    private mutating func add(
        _ entry: JSONValue, at place: String, namespace: String? = nil, preface: String = "", replaces: Bool,
        _ parameters: inout Parameters
    ) throws(MeshError) {
        guard let kind = ClientTool.Kind(rawValue: entry["type"]?.text ?? "function"), self.kinds.contains(kind),
            !Self.isHosted(entry, kind)
        else { return parameters.passOver(place) }
        let tool = ClientTool(kind, in: entry, namespace: namespace)
        let earlier = self.tools[tool.functionName]
        guard var function = tool.function(declaredAs: entry),
            earlier.map({ replaces && $0.name == tool.name }) ?? (self.functions.count < self.limit)
        else {
            return try parameters.refuse(
                place,
                "needs a unique name of up to \(ClientTool.nameBytesMax) letters, digits, '_' and '-', and an object "
                    + "as its parameters; a request has at most \(self.limit) tools")
        }
        function.description = preface + function.description
        self.tools[function.name] = tool
        if earlier != nil, let position = self.functions.firstIndex(where: { $0.name == function.name }) {
            self.functions[position] = function
        } else {
            self.functions.append(function)
        }
    }

    private static func isHosted(_ entry: JSONValue, _ kind: ClientTool.Kind) -> Bool {
        switch kind {
        case .search: entry["execution"] != "client"
        case .shell: entry["environment"]?["type"]?.string?.hasPrefix("container") == true
        case .function, .custom, .localShell, .patch: false
        }
    }

    /// The functions that an entry of `tool_choice` names.
    func functionNames(chosenBy choice: JSONValue) -> [String] {
        if choice["type"] == "namespace" {
            return self.tools.filter { $0.value.namespace == choice["name"]?.string ?? "" }.map(\.key)
        }
        guard let kind = ClientTool.Kind(rawValue: choice["type"]?.text ?? "function") else { return [] }
        let chosen = ClientTool(kind, in: choice)
        if self.tools[chosen.functionName] != nil || chosen.namespace != nil { return [chosen.functionName] }
        return self.tools.filter { $0.value.name == chosen.name }.map(\.key)
    }
}

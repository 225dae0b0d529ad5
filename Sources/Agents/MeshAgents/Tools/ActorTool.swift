internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuns
internal import MeshWorkers

/// A tool of `type: actor`. The definition chooses the actor, and the model only a method's arguments.
public struct ActorTool: Sendable {
    private static let methodsMax = 64
    /// The only placeholder whose value no caller chooses.
    private static let owner = "owner"

    private let pattern: PathPattern
    /// Of the whole entry. Each becomes a tool of its own.
    let methods: [String]
    /// The one that this tool calls.
    private(set) var method: String
    /// The entry's `name`, with which the names of its tools begin.
    private let prefix: String?

    init(_ fields: FieldReader) throws {
        let path: String = try fields.required("path")
        do { self.pattern = try PathPattern(path) } catch {
            throw fields.error("path", "is invalid: \(error.reason)", hint: "write it like \"/accounts/{owner}\"")
        }
        guard !self.pattern.isReserved else { throw fields.error("path", "must not begin with /meshnode") }
        self.methods = try Self.methods(in: fields)
        self.method = self.methods[0]
        self.prefix = try fields.optional("name")
        if try fields.has("parameters") {
            throw fields.error("parameters", "cannot be set, because the actor's contract has them", hint: "remove it")
        }
        if try fields.optional("once", as: Bool.self) == false {
            throw fields.error("once", "cannot be false, because an actor gets each call once", hint: "remove it")
        }
        if let long = self.expanded.first(where: { $0.name.utf8.count > 64 }) {
            throw fields.error("name", "makes '\(long.name)' longer than a tool's name can be", hint: "shorten it")
        }
    }

    /// Not empty.
    static func methods(in fields: FieldReader) throws -> [String] {
        let methods: [String] = try fields.required("methods")
        guard 1...Self.methodsMax ~= methods.count,
            methods.allSatisfy({ $0.isIdentifier(bytesMax: 64, punctuation: "_") })
        else {
            throw fields.error(
                "methods", "must list 1 to \(Self.methodsMax) names of methods",
                hint: "'meshnode actors types' shows those of each actor")
        }
        return methods
    }

    var name: String { self.prefix.map { "\($0)_\(self.method)" } ?? self.method }

    var expanded: [ActorTool] {
        self.methods.map { method in
            var tool = self
            tool.method = method
            return tool
        }
    }

    /// The descriptions and schemas of the entry's methods. It needs no values for the placeholders.
    func listing(in run: RunContext) throws -> [ListedTool] {
        let path = (try? self.path(in: run)) ?? self.path { _ in "_" }
        let known = try run.methods(ofActor: path)
        return try self.methods.map { name in
            guard let method = known.first(where: { $0.name == name }) else {
                let names = known.map(\.name).joined(separator: ", ")
                throw AgentError(
                    .unknownTool, "the actor \(self.pattern) has no method '\(name)'",
                    hint: names.isEmpty ? "its class has no methods" : "its methods are: \(names)")
            }
            return ListedTool(
                name: name, description: method.description ?? "", parameters: method.inputSchema ?? ["type": "object"])
        }
    }

    /// Throws if the run has no value for a placeholder.
    func path(in run: RunContext) throws -> String {
        var values = run.variables
        values[Self.owner] = run.actsFor.map(JSONValue.string)
        values["user"] = run.endUser.map { .string($0.name) }
        values["session_id"] = run.session.map(JSONValue.string)
        return try self.path { name in
            if let text = values[name]?.string ?? values[name]?.integer.map({ String($0) }), !text.isEmpty {
                return text
            }
            throw AgentError(
                .invalidContext, "{\(name)} in \(self.pattern) has no value in this run",
                hint: name == Self.owner
                    ? "start the run, or call the actor that starts it, with an API key or a JWT"
                    : "it needs a text or a whole number: 'user', 'session_id' or a name in the run's context")
        }
    }

    /// Every byte of a value is encoded, so any text is one segment.
    private func path(filling value: (String) throws -> String) rethrows -> String {
        var path = ""
        for segment in self.pattern.segments {
            switch segment {
            case .literal(let text): path += "/" + text
            case .placeholder(let name):
                path += "/" + (try value(name)).utf8.map { ($0 < 16 ? "%0" : "%") + String($0, radix: 16) }.joined()
            }
        }
        return (try? ActorPath(path))?.description ?? path
    }

    /// For `apply`, once for each entry. `patterns` are those of the mesh's actors.
    func warnings(among patterns: [PathPattern]) -> [String] {
        guard self.method == self.methods[0] else { return [] }
        var warnings = self.pattern.segments.compactMap { segment -> String? in
            guard case .placeholder(let name) = segment, name != Self.owner else { return nil }
            return "takes {\(name)} in \(self.pattern) from the request, so a caller can choose any of these actors; "
                + "{owner} is the authenticated caller"
        }
        if !patterns.contains(where: { $0.overlaps(self.pattern) }) {
            warnings.append("calls \(self.pattern), which no actor's path matches; start its worker")
        }
        return warnings
    }
}

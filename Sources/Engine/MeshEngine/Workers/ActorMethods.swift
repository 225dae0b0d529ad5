public import MeshAPI
public import MeshCore
internal import MeshDocuments
internal import MeshPlacement
public import MeshWorkers

/// Checks the call of an actor's method before its message is accepted.
public struct ActorMethods: Sendable {
    let mesh: any MeshClient
    let hub: WorkerHub

    public init(mesh: any MeshClient, hub: WorkerHub) {
        self.mesh = mesh
        self.hub = hub
    }

    /// The body of the message. `arguments` is a JSON object, or empty.
    ///
    /// Throws `unknown_method` or `invalid_input` as an `AgentError`, and `not_found` or `unavailable` as a `MeshError`.
    public func body(calling method: String, with arguments: [UInt8], at path: ActorPath) throws -> [UInt8] {
        guard let definition = path.isReserved ? nil : self.mesh.allDefinitions.resolve(path)?.definition else {
            throw MeshError(
                .notFound, "no actor with methods is defined at \(path)",
                hint: "start its worker; 'meshnode actors types' lists the actors")
        }
        let arguments = arguments.isEmpty ? Array("{}".utf8) : arguments
        let body =
            Array(#"{"$method":"#.utf8) + JSON.encode(method) + #","args":"#.utf8 + arguments + [UInt8(ascii: "}")]
        // The decoder is lenient. A body that is not strict JSON would reach the actor as a text, and not as this call.
        guard isJSON(body), let value = try? JSON.decode(JSONValue.self, from: arguments), value.object != nil else {
            throw AgentError(
                .invalidInput, "the arguments of '\(method.prefix(64))' are not a JSON object",
                hint: #"give them by name, as in {"amount": 5}"#)
        }
        let schema = try self.schema(of: method, in: definition, at: path).flatMap {
            CheckedSchemas.shared.schema($0, for: .init(definition: definition.name, method: method))
        }
        // A schema that this node cannot check is left to the worker.
        if let problems = schema?.violations(in: value), !problems.isEmpty {
            throw AgentError(
                .invalidInput,
                "the arguments of '\(method)' are invalid: \(problems.prefix(8).joined(separator: "; "))",
                hint: "'meshnode actors types' shows the methods")
        }
        return body
    }

    /// Throws if a plain body names a method that no worker has any more. Its message would block the mailbox.
    public func check(bodies: () throws -> [[UInt8]], at path: ActorPath) throws {
        guard !path.isReserved, let definition = self.mesh.allDefinitions.resolve(path)?.definition,
            let spec = self.hub.spec(of: definition), let known = spec.versions?.methods,
            known.count > spec.contract?.methods?.count ?? 0
        else { return }
        for body in try bodies() {
            let method = jsonMembers(of: body)?["$method"].flatMap { try? JSON.decode(String.self, from: body[$0]) }
            if let method, known.contains(method) { _ = try self.schema(of: method, in: definition, at: path) }
        }
    }

    /// Nil for a method that only another attached version has.
    private func schema(of method: String, in definition: ActorDefinition, at path: ActorPath) throws -> JSONValue? {
        let spec = self.hub.spec(of: definition)
        let declared = spec?.contract?.methods ?? []
        if let found = declared.first(where: { $0.name == method }) { return found.inputSchema }
        let code = self.hub.workers(of: definition).compactMap { $0.actorCode?[spec?.name ?? ""] }
        if code.contains(where: { $0.methods?.contains(method) == true }) { return nil }
        if let versions = spec?.versions, versions.methods.contains(method),
            !versions.newer(than: spec?.contract?.version).isEmpty
        {
            throw MeshError(
                .unavailable, "no attached worker of \(path) has the method '\(method)'",
                hint: "start a worker of the version that has it", retryAfter: .seconds(1))
        }
        throw AgentError(
            .unknownMethod, "\(path) has no method '\(method.prefix(64))'",
            hint: declared.isEmpty
                ? "this actor has no methods, so send it a plain body"
                : "its methods are: \(declared.map(\.name).joined(separator: ", "))")
    }
}

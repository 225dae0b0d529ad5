internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshWorkers

/// Checks the texts of agents and flows for one caller, exactly as applying them would.
struct Drafts {
    /// A text that the caller could apply.
    struct Checked {
        /// As it was read, for `CallerDefinitions.apply`.
        var given: ActorDefinition
        /// As it would be stored: in the caller's namespace.
        var adopted: ActorDefinition
        var view: DefinitionView
    }

    /// Why the builder does not apply a definition of this name.
    struct ReadOnly: Codable {
        var reason: String
        var message: String
        var hint: String
    }

    static let kinds = [AgentDefinitions.kind, FlowSpec.kind, FlowSpec.workflowKind]

    let definitions: CallerDefinitions
    private let decode: DefinitionDecoder
    private let caller: Caller

    init(_ control: any NodeControl, _ decode: @escaping DefinitionDecoder, _ request: RoutedRequest) {
        self.definitions = CallerDefinitions(control, for: request)
        self.decode = decode
        self.caller = request.caller
    }

    /// For `RunStart.draft`.
    func draft(from text: String, named name: String? = nil) async throws -> Draft {
        guard let draft = Draft(try await self.check(text, named: name).adopted) else {
            preconditionFailure("an agent or a flow has a spec")
        }
        return draft
    }

    func check(_ text: String, named name: String? = nil) async throws -> Checked {
        guard self.caller.role == .admin else {
            throw AccessError(.forbidden, "a draft needs the right to apply it", hint: "use a key with the role admin")
        }
        let masks = await self.definitions.masks(for: text)
        do {
            let given = try self.read(masks.restoring(text), named: name)
            var view = try await self.definitions.apply([given], isDryRun: true)[0]
            view.warnings = view.warnings?.map { masks.hiding($0) }
            return Checked(given: given, adopted: try await self.definitions.adopting([given])[0], view: view)
        } catch let error as DocumentError {
            throw MeshError(error)
        } catch var error as MeshError {
            (error.message, error.hint) = (masks.hiding(error.message), masks.hiding(error.hint))
            throw error
        }
    }

    /// Nil if there is no such agent, or the caller does not see it.
    func applied(_ name: String) async -> (view: DefinitionView, definition: ActorDefinition)? {
        let key = AgentCatalog.key(of: name)
        guard let view = await self.definitions.list(kind: "all").first(where: { $0.key == key }),
            let definition = self.definitions.definition(named: key)
        else { return nil }
        return (view, definition)
    }

    static func readOnly(_ definition: ActorDefinition) -> ReadOnly? {
        let name = ActorDefinition.name(inKey: definition.name)
        if definition.kind == WorkerRegistry.kind {
            return ReadOnly(
                reason: "worker", message: "the agent \(name) is code that a worker runs, and has no YAML to edit",
                hint: "change the worker's source, and start it again")
        }
        if let project = definition.release?.project {
            return ReadOnly(
                reason: "directory",
                message:
                    "the agent \(name) belongs to the project \(project), whose next deploy would overwrite a change made here",
                hint: "download the draft, replace its definition in the project, and deploy that")
        }
        guard definition.isFromDirectory else { return nil }
        return ReadOnly(
            reason: "directory",
            message: "the agent \(name) comes from a watched directory, whose file would overwrite a change made here",
            hint: "download the draft, and replace its definition in that file")
    }

    private func read(_ text: String, named wanted: String?) throws -> ActorDefinition {
        // Refuses a second document at its place.
        let document = try YAMLEditor(text).document
        let definitions = try self.decode(DefinitionFiles([DefinitionFiles.File(name: "", text: text)]))
        guard definitions.count == 1, Self.kinds.contains(definitions[0].kind) else {
            throw DocumentError(
                "a draft is one definition of the kind Agent, Flow or Workflow",
                at: document.descendants().first { $0.name == "kind" }?.value.place,
                hint: "apply other kinds with 'meshnode apply'")
        }
        let name = ActorDefinition.name(inKey: definitions[0].name)
        guard name == wanted ?? name else {
            throw MeshError(.invalidArgument, "metadata.name is '\(name)', and the request's path names another agent")
        }
        guard self.caller.mayUse(name) else {
            throw AccessError(
                .forbidden, "this key may not use the name '\(name)'",
                hint: "its patterns are \((self.caller.agents ?? []).joined(separator: ", "))")
        }
        return definitions[0]
    }
}

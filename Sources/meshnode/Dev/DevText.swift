internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDaemon
internal import MeshPlacement

/// What `meshnode dev` prints.
enum DevText {
    static func changes(
        _ result: Result<[DefinitionView], MeshError>, in directory: String, listsUnchanged: Bool
    ) -> [String] {
        switch result {
        case .failure(let error):
            let label = Style.bad.applied(to: "not applied:", color: Terminal.hasColor)
            return ["\(label) \(printable(error.message))"] + (error.hint.isEmpty ? [] : ["  " + printable(error.hint)])
        case .success(let definitions) where definitions.isEmpty:
            return ["No definitions in \(printable(directory)) yet; save a .yaml, .py or .ts file there"]
        case .success(let definitions):
            let shown = definitions.filter { listsUnchanged || $0.change != "unchanged" }
            return shown.isEmpty
                ? ["no definition changed"]
                : shown.flatMap { definition in
                    [printable("\(definition.name) \(definition.change)")]
                        + (definition.warnings ?? []).map { printable("  warning: \($0)") }
                }
        }
    }

    static func nextSteps(for node: DevNode, definitions: [DefinitionView], hasWorkers: Bool) -> [String] {
        let environment = ProcessInfo.processInfo.environment
        var commands: [String] = []
        if environment["MESHNODE_NODE"] != nil { commands.append("unset MESHNODE_NODE") }
        // Commands prefer a node that is named or in the default data directory.
        if environment["MESHNODE_DATA"] != nil || DevRegistry(environment: environment).fallbackNode == nil {
            commands.append("export MESHNODE_DATA=\(self.quoted(node.directory))")
        }
        commands += definitions.filter { $0.kind == AgentDefinitions.kind }.prefix(1).flatMap {
            ["meshnode run \($0.name) \"Hello\"", "meshnode chat \($0.name)", "meshnode runs list"]
        }
        commands += definitions.filter { $0.kind == ActorDefinition.actorKind }.prefix(1).map(self.example)
        if hasWorkers { commands += ["meshnode agents", "meshnode run AGENT \"Hello\""] }
        commands += ["meshnode status", "meshnode logs -f --all"]
        if let http = node.addresses?.http {
            let token = self.quoted(node.directory + "/admin.token")
            commands.append("curl -H \"Authorization: Bearer $(cat \(token))\" \(http)/v1/agents")
        }
        return self.dashboard(of: node) + [
            "", "Ready. Saved files are applied, and Ctrl-C stops the mesh. In another terminal, try:",
        ]
            + commands.map { "  " + printable($0) } + [""]
    }

    /// A link that signs in. Browsers do not send the fragment, so the token appears in no request line or log.
    static func dashboard(of node: DevNode) -> [String] {
        guard let http = node.addresses?.http,
            let bytes = try? FileIO.read(node.directory + "/admin.token", limit: 4_096)
        else { return [] }
        let token = String(decoding: bytes, as: UTF8.self).filter { !$0.isWhitespace }
        return ["", printable("Dashboard: \(http)/ui#token=\(token)")]
    }

    /// For a shell.
    private static func quoted(_ text: String) -> String { "'" + text.replacing("'", with: #"'\''"#) + "'" }

    /// A command that uses a definition.
    private static func example(of definition: DefinitionView) -> String {
        let path = definition.path.split(separator: "/").map { $0.hasPrefix("{") ? "/demo" : "/\($0)" }.joined()
        return "meshnode call \(path) --data '{}'"
    }
}

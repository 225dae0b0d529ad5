package import MeshPlacement

extension ActorDefinition {
    /// Whether it is an agent with a tool that runs in the sandbox.
    package var needsSandbox: Bool {
        // `status` asks this of every agent, and a search costs much less than decoding.
        guard case .named(_, let spec) = self.handler,
            spec.contains(SandboxTool.builtinName.utf8) || spec.contains(#""sandbox""#.utf8)
        else { return false }
        return AgentSpec(self)?.tools.contains(where: \.needsSandbox) ?? false
    }
}

internal import MeshAPI
internal import MeshSandbox
internal import MeshWorkspaces

extension SandboxCall {
    /// Why the program was stopped. `printed` is the end of what it has said.
    func error(for limit: Limit, printed: [UInt8]) -> AgentError {
        let reason =
            switch limit {
            case .time: "it did not finish within \(self.timeout)"
            case .memory: "its processes and files needed more than \(self.sandbox.memory >> 20) MiB of memory"
            case .output: "it printed more than \(Sandbox.outputBytesMax >> 20) MiB"
            case .files: "the workspace had more than \(WorkspaceLimits.text)"
            case .scratch: "its scratch space had more than \(ScratchSpace.bytesMax >> 30) GiB"
            case .disk: "the node's disk was running out of space"
            }
        let last = String(decoding: ToolSecrets.redact(printed).suffix(1_024), as: UTF8.self)
        return AgentError(
            limit == .time ? .toolTimeout : .toolFailed,
            "the sandbox has stopped the program, and dropped its changes to files: \(reason)"
                + (last.isEmpty ? "" : ". Its output ends with: \(last)"))
    }
}

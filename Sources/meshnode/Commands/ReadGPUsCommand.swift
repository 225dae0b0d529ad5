internal import ArgumentParser
internal import MeshDaemon

/// The child process of `GPUReader`.
struct ReadGPUsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "read-gpus", abstract: "Answer the daemon's questions about GPUs.", shouldDisplay: false)

    @Option var library: String?

    func run() throws { try GPUResponder.run(library: self.library) }
}

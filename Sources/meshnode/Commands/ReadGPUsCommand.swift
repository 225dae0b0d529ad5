internal import ArgumentParser
internal import MeshDaemon

/// The child process of `GPUReader` and of `ListerProcess`.
struct ReadGPUsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "read-gpus", abstract: "Answer the daemon's questions about GPUs.", shouldDisplay: false)

    @Option var library: String?
    @Option var lister: String?
    @Flag var loads = false

    func run() throws {
        if let lister = self.lister { ListerProcess.become(lister, loads: self.loads) }
        try GPUResponder.run(library: self.library)
    }
}

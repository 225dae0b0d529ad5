internal import FoundationEssentials
internal import MeshAPI
internal import MeshMembership
internal import MeshPlacement
internal import MeshWorkers
internal import SystemPackage

/// Asks an installation of llama.cpp for its devices and its estimates, in the environment of a replica.
struct LlamaTools: Sendable {
    static let estimatorName = "llama-fit-params"
    private static let timeout = Duration.seconds(60)

    /// The server, as the replica runs it.
    let server: ActorDefinition.Exec
    let guardian: OrphanGuard

    var settings: LlamaSettings {
        LlamaSettings(arguments: Array(self.server.command.dropFirst()), variables: self.server.allVariables)
    }

    /// The command of the estimator. llama.cpp's server images have it only as a subcommand of `llama`.
    var estimator: [String]? {
        self.path(of: Self.estimatorName).map { [$0] } ?? self.path(of: "llama").map { [$0, "fit-params"] }
    }

    /// A program beside the server, or beside the file that the server links to.
    private func path(of name: String) -> String? {
        let program = self.server.command[0]
        let search = (self.server.allVariables["PATH"] ?? "").split(separator: ":").map { "\($0)/\(program)" }
        let base = self.server.directory ?? FileManager.default.currentDirectoryPath
        let paths = (program.contains("/") ? [program] : search).map { $0.hasPrefix("/") ? $0 : base + "/" + $0 }
        guard let path = paths.first(where: FileManager.default.isExecutableFile) else { return nil }
        let file = URL(fileURLWithPath: path)
        return [file, file.resolvingSymlinksInPath()]
            .map { $0.deletingLastPathComponent().appendingPathComponent(name).path }
            .first(where: FileManager.default.isExecutableFile)
    }

    /// Nil if the program does not know `--list-devices`.
    func devices() async throws -> [EngineDevice]? {
        switch try await self.run([self.server.command[0], "--list-devices"]) {
        case .succeeded(let output):
            let text = String(decoding: output, as: UTF8.self)
            return text.contains("Available devices") ? EngineDevice.all(inListing: text) : nil
        case .failed(let status, let output):
            // Old builds and wrappers refuse the option in any words, so the help decides.
            guard try await self.helpNamesListing() || status.contains("signal") else { return nil }
            throw ReplicaFailure("'\(self.server.command[0]) --list-devices' \(status): \(Self.cause(in: output))")
        case .notStarted(let reason):
            throw ReplicaFailure("\(reason); install it on that node, or correct spec.program")
        }
    }

    /// The PCI addresses of `devices` by name. Only the log of loading a model has them.
    func addresses(of devices: [EngineDevice], model: String) async throws -> [String: String] {
        guard let estimator else { return [:] }
        let names = devices.map(\.name).joined(separator: ",")
        let options = ["--fit-print", "on", "--ctx-size", "4096", "--parallel", "1", "--device", names, "--verbose"]
        let command = estimator + ["--model", model] + options
        // The log goes to standard error, which is kept only after a failure.
        switch try await self.run(["/bin/sh", "-c", #"exec "$0" "$@" 2>&1"#] + command) {
        case .succeeded(let log), .failed(_, let log):
            return DeviceMatch.addresses(inLog: String(decoding: log, as: UTF8.self))
        case .notStarted: return [:]
        }
    }

    /// - Parameter context: nil for the model's limit.
    func estimate(model: String, context: Int?) async throws -> Estimate {
        let settings = self.settings
        var printed = ""
        // The estimator cannot share a cache among slots. A sliding window and a recurrent state grow with the slots,
        // and the compute buffer grows with the part of the context that one slot sees.
        for slots in Set([settings.contextParts, settings.slots]).sorted() {
            let options = ["--ctx-size", "\(context ?? 0)", "--parallel", "\(slots)"] + settings.sizingArguments
            printed += try await self.printEstimate(model: model, options) + "\n"
        }
        let others = [settings.projector, settings.draft].compactMap(\.self).map(self.size).reduce(0, +)
        if let estimate = Estimate(printed: printed, context: context, otherBytes: others) { return estimate }
        throw ReplicaFailure("\(Self.estimatorName) printed no estimate")
    }

    private func printEstimate(model: String, _ options: [String]) async throws -> String {
        guard let estimator else {
            throw ReplicaFailure("there is no \(Self.estimatorName) beside \(self.server.command[0])")
        }
        switch try await self.run(estimator + ["--model", model, "--fit-print", "on"] + options) {
        case .succeeded(let output): return String(decoding: output, as: UTF8.self)
        case .failed(let status, let output):
            // The estimator aborts if it cannot load the file, which can lose the lines of its log that say why.
            if let magic = Self.magic(of: model), magic != "GGUF" {
                throw ReplicaFailure(
                    "\(model) is not a GGUF file: it begins with '\(printable(magic))', expected 'GGUF'")
            }
            throw ReplicaFailure("\(Self.estimatorName) \(status) for \(model): \(Self.cause(in: output))")
        case .notStarted(let reason): throw ReplicaFailure(reason)
        }
    }

    private func helpNamesListing() async throws -> Bool {
        guard case .succeeded(let help) = try await self.run([self.server.command[0], "--help"]) else { return false }
        return String(decoding: help, as: UTF8.self).contains("--list-devices")
    }

    /// The first four bytes of the file, or nil if it cannot be read.
    private static func magic(of path: String) -> String? {
        guard let file = try? FileDescriptor.open(FilePath(path), .readOnly, options: .closeOnExec) else { return nil }
        defer { try? file.close() }
        return (try? file.bytes(at: 0, countMax: 4)).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The first error names the cause. Its consequences, or the usage of an option, follow it.
    private static func cause(in output: [UInt8]) -> String {
        let lines = String(decoding: output, as: UTF8.self).split(whereSeparator: \.isNewline)
        let error = lines.first { $0.contains(" E ") || $0.hasPrefix("error") }
        return printable(String((error.map { [$0] } ?? lines.suffix(3)).joined(separator: " | ").suffix(400)))
    }

    func size(of file: String) -> Int {
        let path = file.hasPrefix("/") ? file : (self.server.directory ?? ".") + "/" + file
        let target = URL(fileURLWithPath: path).resolvingSymlinksInPath().path
        let size = (try? FileManager.default.attributesOfItem(atPath: target))?[.size]
        return (size as? any BinaryInteger).map { Int(clamping: $0) } ?? 0
    }

    private func run(_ command: [String]) async throws -> ProgramRun.Outcome {
        var changed = self.server
        changed.command = command
        // After an abort, such as on a corrupt file, ggml would start a debugger.
        changed.environment.append(Label("GGML_NO_BACKTRACE", "1"))
        let exec = changed
        return try await withThrowingTaskGroup(of: ProgramRun.Outcome.self) { group in
            group.addTask { await ProgramRun.run(exec, input: [], outputBytesMax: 65_536, guardian: self.guardian) }
            group.addTask {
                try await Task.sleep(for: Self.timeout)
                throw ReplicaFailure("'\(command.prefix(2).joined(separator: " "))' did not end within a minute")
            }
            defer { group.cancelAll() }
            guard let outcome = try await group.next(), !Task.isCancelled else { throw CancellationError() }
            return outcome
        }
    }
}

extension ActorDefinition.Exec {
    /// Its own variables, and those that it inherits from the daemon.
    var allVariables: [String: String] {
        let own = Dictionary(self.environment.map { ($0.key, $0.value) }) { $1 }
        let inheritance = Inheritance(text: own[Inheritance.variable])
        return ProcessInfo.processInfo.environment.filter { inheritance.includes($0.key) }.merging(own) { $1 }
    }
}

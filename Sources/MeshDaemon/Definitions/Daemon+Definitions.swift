internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshRuntime
internal import MeshStore

extension Daemon {
    func definitions(_ engine: Engine) -> MeshDefinitions {
        MeshDefinitions(
            table: self.definitionTable, serving: self.serving,
            schedules: ScheduleDefinitions(engine, runtime: self.runtime), sandboxes: self.sandboxes)
    }

    /// For `--definitions`: applies the directory once the node is in its mesh, and again when files change.
    func keepApplying(_ directory: String, to mesh: MeshDefinitions) async {
        while self.state.phase != .ready || self.directory.isFounder {
            guard (try? await Task.sleep(for: .milliseconds(50))) != nil else { return }
        }
        let logger = Logger(label: "apply")
        await DefinitionWatcher(directory: directory, interval: .milliseconds(500)).run { read in
            for warning in read.files.skipped + read.sets.flatMap(\.warnings) { logger.warning("\(warning)") }
            for set in read.sets {
                var archive = Optional(set.archive)
                _ = try await Store(mesh: self.runtime).put(SkillSet.key(of: set.version), in: .artifacts) {
                    archive.take()
                }
            }
            return try await mesh.apply(mesh.read(read.files.withDirectories()).map(\.fromDirectory))
        } report: { result in
            switch result {
            case .success(let definitions):
                self.definitionFaults.note(nil, ofDirectory: directory)
                let changes = definitions.filter { $0.change != "unchanged" }.map { "\($0.name) \($0.change)" }
                logger.info(
                    "definitions applied",
                    metadata: [
                        "directory": "\(directory)", "count": "\(definitions.count)",
                        "changes": "\(changes.isEmpty ? "none" : changes.joined(separator: ", "))",
                    ])
                for definition in definitions {
                    for warning in definition.warnings ?? [] {
                        logger.warning("\(warning)", metadata: ["definition": "\(definition.name)"])
                    }
                }
            case .failure(let error):
                self.definitionFaults.note(error, ofDirectory: directory)
                logger.error(
                    "definitions not applied; the previous ones stay",
                    metadata: ["directory": "\(directory)", "error": "\(error.message)", "hint": "\(error.hint)"])
            }
        }
    }

    var definitionTable: DefinitionTable { DefinitionTable(runtime: self.runtime, audit: self.audit) }
}

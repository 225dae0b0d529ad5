internal import FoundationEssentials
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshRuntime
internal import MeshStorage
internal import MeshTransport

// What the node does for whoever looks after it: the service manager, and the operator whose machine runs full.

extension Daemon {
    private static let roomInterval = Duration.seconds(1)
    /// How often the manager hears how it goes, if it does not want to hear from the watchdog more often.
    private static let reportInterval = Duration.seconds(5)
    /// A start that waits for a seed may take as long as it takes, but not without a word.
    private static let extensionMicroseconds = 30_000_000

    /// While little room is left, on the disk or in memory, no new work is taken.
    func watchRoom() async {
        let memory = MemoryReading()
        while !Task.isCancelled {
            let changes = self.room.look(memory.room)
            let short = self.room.short
            // What is not kept needs no disk.
            self.runtime.refuseMessages(
                because: self.room.refusal, from: self.room.refusedDemand, evenEphemeral: short.contains(.memory))
            for kind in changes { self.tell(of: kind, isShort: short.contains(kind)) }
            try? await Task.sleep(for: Self.roomInterval)
        }
    }

    private func tell(of kind: RoomGuard.Kind, isShort: Bool) {
        let facts: Logger.Metadata = ["free": "\(self.room.free(kind).megabytes)", "folder": "\(self.directory.path)"]
        if isShort {
            self.logger.error("the \(kind) is nearly full: new messages are rejected", metadata: facts)
        } else {
            self.logger.notice("the \(kind) has free space again", metadata: facts)
        }
    }

    /// Tells the state, asks for more time while no seed answers, and feeds the watchdog: not because this task runs, but
    /// because the parts that the node cannot live without have answered.
    func keepInformed(_ manager: ServiceManager) async {
        let waitLimit = manager.watchdog
        let interval = min(Self.reportInterval, waitLimit.map { $0 / 4 } ?? Self.reportInterval)
        var told = ""
        while !Task.isCancelled {
            self.pulse.take(self.askForSign)
            let silent = waitLimit.map { self.pulse.silent(for: $0 / 2) } ?? []
            if silent.isEmpty {
                if waitLimit != nil { manager.tell("WATCHDOG=1") }
            } else {
                self.logger.critical(
                    "a component of the node is unresponsive; waiting for the service manager to stop the process",
                    metadata: ["parts": "\(silent.map(\.rawValue).joined(separator: ","))"])
            }
            if self.state.phase == .joining {
                manager.tell("EXTEND_TIMEOUT_USEC=\(Self.extensionMicroseconds)")
            }
            let report = self.report
            if report != told, self.state.phase != .leaving { manager.tell("STATUS=\(report)") }
            told = report
            try? await Task.sleep(for: interval)
        }
    }

    @Sendable func askForSign(of part: Pulse.Part, _ answer: @escaping @Sendable () -> Void) {
        switch part {
        case .gossip: self.network.signOfGossip(answer)
        case .streams: self.network.signOfStreams(answer)
        case .storage: self.storage.commit(StorageBatch(), done: answer)
        }
    }

    private var report: String {
        switch self.state.phase {
        case .joining: return "joining: no seed has answered yet"
        case .leaving: return "leaving the mesh"
        case .ready:
            let others = self.network.placeable.count - 1
            let warnings = self.room.warnings.map { "; " + $0 }.joined()
            return "ready, with \(others) other member\(others == 1 ? "" : "s")\(warnings)"
        }
    }
}

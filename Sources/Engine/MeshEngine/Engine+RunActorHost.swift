package import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshRunActors
package import MeshRuns

extension Engine: RunActorHost {
    package var runSettings: RunSettings {
        RunSettings(
            isEphemeral: self.settings.isEphemeral, lease: self.settings.lease, attemptsMax: self.settings.attemptsMax,
            retryPause: self.settings.retryPause, stopGrace: self.settings.stopGrace,
            stallPause: self.settings.stallPause)
    }

    package var placement: Placement { self.mesh.placement }
    package var sampler: TraceSampler? { self.telemetry?.sampler }
    package var capturesContent: Bool { self.telemetry?.capturesContent == true }

    package func isBacklogFull(for agent: String) -> Bool { self.dispatcher.isFull(for: agent) }

    package func isBeingCanceled(_ record: RunRecord, of run: String) -> Bool { self.holds.contains(record, of: run) }

    package func limits(of agent: String) -> [Gate]? {
        guard !self.settings.isEphemeral else { return nil }
        return try? self.agent(agent)?.gates(at: agent, in: self)
    }

    package func countEnd(_ status: RunStatus, of agent: String) { self.troubles.count(status, of: agent) }

    package func notice(ofWork work: [UInt8]?, of run: String) -> Notice {
        Notice(to: self.mesh.localNode, service: Dispatcher.name, body: Dispatcher.notice(of: run, work: work))
    }

    package func notice(of report: RunReport) -> Notice? { self.telemetry?.notice(report) }
}

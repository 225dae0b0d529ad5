package import MeshJournal
package import MeshStore

/// One feature, as a node offers it to one caller.
package protocol CallerService: Sendable {
    var service: AgentService { get }
}

extension CallerService {
    package var engine: Engine { self.service.engine }
    package var caller: Caller { self.service.caller }
    package var actors: ActorClient { self.service.actors }
}

extension AgentService {
    package var permissions: Permissions { Permissions(service: self) }
    package var reader: RunReader { RunReader(service: self) }
    package var budgets: Budgets { Budgets(service: self) }
    package var sessionQueue: SessionQueue { SessionQueue(service: self) }
}

internal import MeshAPI
package import MeshCore
internal import MeshJournal
internal import MeshMailboxes
internal import MeshRuns
internal import MeshStore

/// What the runs in a backup mean for a restore. It reads the keys of partitions, in their order.
package struct StoredRuns {
    /// A count, and the first of the things that it counts.
    package struct Sample: Encodable, Sendable {
        private static let namesMax = 1_000

        package private(set) var count = 0
        package private(set) var names: [String] = []

        package init() {}

        package mutating func add(_ name: String) {
            self.count += 1
            if self.names.count < Self.namesMax { self.names.append(name) }
        }
    }

    private static let prefix = [PartitionKeys.Kind.value.rawValue] + "/meshnode/run/".utf8
    private static let onceStepsMax = 1_000

    package private(set) var open = Sample()
    /// Open runs whose webhooks are encrypted with a key of the original mesh.
    package private(set) var withWebhooks = Sample()
    /// Open runs whose caller's provider key was only in a node's memory.
    package private(set) var withProviderKeys = Sample()
    private var openAgents: Set<String> = []
    /// The names of steps marked `once` in the journals, by agent.
    private var once: [String: Set<String>] = [:]
    /// The run whose keys are being read. Its journal sorts before its record, and its webhooks after.
    private var current = (id: "", once: Set<String>(), isOpen: false)

    package init() {}

    /// As `AGENT: STEP`, for the agents that have open runs. A step that no run has reached yet is missing.
    package var onceSteps: [String] {
        self.openAgents.flatMap { agent in (self.once[agent] ?? []).map { "\(agent): \($0)" } }.sorted()
    }

    package mutating func read(_ entry: StorageEntry) {
        guard entry.key.starts(with: Self.prefix), let end = entry.key.firstIndex(of: 0),
            let value = try? StateValue(decoding: entry.value).bytes
        else { return }
        let id = String(decoding: entry.key[Self.prefix.count..<end], as: UTF8.self)
        if id != self.current.id { self.current = (id, [], false) }
        switch String(decoding: entry.key[(end + 1)...], as: UTF8.self) {
        case RunActor.recordKey:
            // Most runs have ended, and decoding their records would take most of the time.
            guard !self.current.once.isEmpty || value.holds(#""open":"#) || value.holds(#""isOpen":"#) else { return }
            if let record = try? JSON.decode(RunRecord.self, from: value) { self.add(record) }
        case RunMachine.webhooksKey where self.current.isOpen:
            let webhooks = (try? JSON.decode([RunWebhook].self, from: value)) ?? []
            if webhooks.contains(where: { $0.encrypted != nil }) { self.withWebhooks.add(id) }
        case _ where value.starts(with: #"{"wrote":"#.utf8):
            self.current.once.insert("commands that write to the network")
        default:
            guard value.starts(with: #"{"began":"#.utf8), value.holds(#""once":true"#),
                case .began(let step)? = try? JSON.decode(JournalEntry.self, from: value), step.once == true
            else { return }
            self.current.once.insert(step.name ?? step.key)
        }
    }

    private mutating func add(_ record: RunRecord) {
        if !self.current.once.isEmpty, self.once[record.agent]?.count ?? 0 < Self.onceStepsMax {
            self.once[record.agent, default: []].formUnion(self.current.once)
        }
        // The first run of a lineage has the webhooks of its successors.
        self.current.isOpen = record.open != nil || record.lineage?.isOpen == true
        guard record.open != nil else { return }
        self.open.add(self.current.id)
        self.openAgents.insert(record.agent)
        if record.keyMarker != nil { self.withProviderKeys.add(self.current.id) }
    }
}

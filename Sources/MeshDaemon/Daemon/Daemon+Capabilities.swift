internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshRuntime
internal import MeshTransport

extension Daemon {
    /// Tells the mesh what this node can do and how much it has to do, when that changed.
    func keepAdvertising() async {
        self.probe.start()
        defer { self.probe.stop() }
        var teller = HardwareTeller()
        var metrics = HardwareMetrics()
        var told: [Label]?
        while !Task.isCancelled {
            let now = Instant.now()
            let latest = self.probe.latest(at: now)
            let before = teller.failures
            if teller.take(latest, members: self.network.placeable.count, at: now) {
                self.report(teller.failures, after: before)
                metrics.record(latest, failures: teller.failures.count)
            }
            let labels = teller.labels(besides: self.declaredAndServed + self.ownFields)
            if labels != told { self.advertise(labels) }
            told = labels
            try? await SharedTimer.sleep(atMost: Self.coalescing)
        }
    }

    /// Expressions leave out a GPU's index, so people leave it out of a declaration too.
    func warnOfGPUsWithoutIndex() {
        let ofDevices: Set = ["gpu.model", "gpu.uuid", "gpu.memory.total", "gpu.memory.free"]
        for key in self.configuration.capabilities.map(\.key) where ofDevices.contains(key) {
            let warning = "the capability \(key) declares no GPU; give it an index, as in gpu.0.\(key.dropFirst(4))"
            self.logger.warning("\(warning)")
            self.state.warn(warning)
        }
    }

    /// Nothing is not told: in a mass join every field of every node competes with the news of who is there.
    private var ownFields: [Label] {
        let load = self.runtime.load
        let digest = self.runtime.definitionsDigest
        let unreachable = LinkReport.field(of: self.network.brokenLinks)
        return [
            load.actors == 0 ? nil : Label(AdvertisedField.actors, "\(load.actors)"),
            load.depth == 0 ? nil : Label(AdvertisedField.mailboxDepth, "\(load.depth)"),
            digest == 0 ? nil : Label(AdvertisedField.definitions, String(digest, radix: 16)),
            self.state.isGoing ? Label(AdvertisedField.leaving, "1") : nil,
            self.fullField,
            self.sandbox.works ? Label(Agent.sandboxField, "1") : nil,
            unreachable, self.network.addressFault?.field, ClockReport.field, self.jumps.field,
            Label(KeySummary.field, KeySummary(self.network.keyring).text),
        ].compactMap { $0 }
    }

    private func advertise(_ labels: [Label]) {
        let fits = labels.prefix(CapabilityField.fieldsMax)
        self.state.withholds(
            fits.count == labels.count
                ? nil
                : "only \(fits.count) of \(labels.count) capabilities are advertised; omitted are "
                    + "\(labels[fits.count].key) and those after it in docs/reference/capabilities.md")
        do { try self.disk.advertise(Array(fits)) } catch {
            self.state.withholds("capabilities are not advertised: \(error.message)")
        }
    }

    /// Once when something can no longer be read, and once when it can again.
    private func report(_ failures: [String: String], after before: [String: String]) {
        for (what, reason) in failures.sorted(by: { $0.key < $1.key }) where before[what] != reason {
            self.logger.warning("a capability is withdrawn", metadata: ["what": "\(what)", "because": "\(reason)"])
        }
        for what in before.keys.sorted() where failures[what] == nil {
            self.logger.info("a capability can be read again", metadata: ["what": "\(what)"])
        }
        self.state.hardwareFails(failures)
    }
}

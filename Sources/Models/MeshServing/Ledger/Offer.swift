internal import MeshAPI
internal import MeshCapabilities
internal import MeshMembership

/// What one node can do for one more replica of a deployment.
struct Offer {
    /// Why a node is out of the question, whatever other replicas do.
    struct Refusal: Error {
        var reason: String
        /// Waiting a moment will not help.
        var isLasting = true
        var isBackoff: Bool?
    }

    /// After any failure, every node that has failed pauses this long, so that waiting callers learn the cause.
    private static let failurePause: UInt64 = 2_000

    let site: Survey.Site
    /// The sum of the weights of the preferences that the node meets.
    let preference: Int
    let hasFailed: Bool
    let request: Deployment.GPURequest
    /// Those that meet the requirement and are large enough.
    private let devices: [GPUDevice]
    private let key: String

    init(_ site: Survey.Site, for deployment: Deployment, in ledger: Ledger, at now: UInt64) throws(Refusal) {
        if site.isGone, site.takesOnlyAskedWork { throw Refusal(reason: "it is switched off or asleep") }
        if site.isGone { throw Refusal(reason: site.state == .dead ? "it is dead" : "it has left") }
        let verdict = deployment.placement.requires?.evaluate(site.facts)
        if let verdict, !verdict.qualifies { throw Refusal(reason: verdict.explanation) }
        guard let report = site.report else { throw Refusal(reason: "it does not answer", isLasting: false) }
        if report.isDraining { throw Refusal(reason: "it is being drained") }
        // A worker's background tasks would begin at once.
        if report.isPaused == true, deployment.kind == .worker { throw Refusal(reason: "the mesh is paused") }
        // A requirement about a GPU gets that GPU, even if no memory is reserved.
        self.request = deployment.gpu ?? Deployment.GPURequest(bytes: 0, count: verdict?.device == nil ? 0 : 1)
        self.devices = try Self.devices(for: self.request, deployment.placement.requires, site.facts, report.devices)

        let failures = ledger.failures(of: deployment, at: now)
        let failure = failures.first { $0.node == site.id }
        if let failure, let latest = failures.last {
            let retryAt = max(failure.retryAt, failure.hasStarted ? 0 : latest.at + Self.failurePause)
            guard now >= retryAt else {
                throw Refusal(
                    reason:
                        "\(failure.reason) (failure \(failure.count); next try in \((retryAt - now + 999) / 1000)s)",
                    isLasting: !failure.hasStarted || retryAt - now > 10_000, isBackoff: true)
            }
        }
        self.site = site
        self.key = deployment.key
        self.hasFailed = failure?.hasStarted == false
        self.preference = deployment.placement.prefers.reduce(0) {
            $0 + ($1.when.evaluate(site.facts).qualifies ? $1.weight : 0)
        }
    }

    private static func devices(
        for request: Deployment.GPURequest, _ requirement: Requirement?, _ facts: MemberFacts, _ all: [GPUDevice]
    ) throws(Refusal) -> [GPUDevice] {
        guard request.count > 0 else { return [] }
        guard !all.isEmpty else { throw Refusal(reason: "it has no GPU") }
        // CUDA cannot spread one process over several MIG instances.
        let usable = all.filter { device in
            (request.count == 1 || !device.isInstance) && requirement?.evaluate(facts.only(device)).qualifies != false
        }
        let large = usable.filter { $0.total >= request.bytes }
        guard large.count < request.count else { return large }
        guard usable.count >= request.count, let largest = usable.map(\.total).max() else {
            throw Refusal(reason: "it has \(counted(usable.count, "suitable GPU")), \(request.count) needed")
        }
        throw Refusal(
            reason: large.isEmpty
                ? "its largest GPU has \(Human.bytes(largest)), \(Human.bytes(request.bytes)) needed"
                : "it has \(counted(large.count, "GPU")) of \(Human.bytes(request.bytes)), \(request.count) needed")
    }

    /// The devices for the replica once those in `gone` have ended, or nil if there would be no room.
    ///
    /// - Parameter countsStarting: subtract starting replicas from the free memory, since they may not have taken theirs.
    func choose(in ledger: Ledger, without gone: Set<Int> = [], countsStarting: Bool = true) -> [GPUDevice]? {
        let fitting = self.devices.compactMap { device -> (device: GPUDevice, twins: Int, room: Int)? in
            let holders = self.holders(of: device, in: ledger)
            let staying = holders.filter { !gone.contains($0.id) }
            let pending = countsStarting ? staying.filter(\.isStarting).bytes : 0
            let room = min(device.total - staying.bytes, device.free + holders.bytes - staying.bytes - pending)
            guard room >= self.request.bytes || self.request.bytes == 0 else { return nil }
            return (device, staying.count { $0.key == self.key }, room)
        }
        guard fitting.count >= self.request.count else { return nil }
        // The tightest fit leaves the large gaps to large models.
        return fitting.sorted { ($0.twins, $0.room, $0.device.name) < ($1.twins, $1.room, $1.device.name) }
            .prefix(self.request.count).map(\.device)
    }

    /// The replicas that reserve memory on any suitable device.
    func holders(in ledger: Ledger) -> [Ledger.Replica] {
        Set(self.devices.flatMap { self.holders(of: $0, in: ledger) }).filter { $0.bytes > 0 }.sorted { $0.id < $1.id }
    }

    /// Why `choose` finds no room.
    func shortage(in ledger: Ledger) -> String {
        let devices = self.devices.prefix(8).map { device in
            let holders = self.holders(of: device, in: ledger)
            let names = holders.isEmpty ? "" : " by " + holders.map(\.key).joined(separator: " and ")
            return "\(device.name) has \(Human.bytes(device.free)) free of \(Human.bytes(device.total)), with "
                + "\(Human.bytes(holders.bytes)) reserved\(names)"
        }
        return "\(Human.bytes(self.request.bytes)) needed on \(counted(self.request.count, "GPU")), but "
            + devices.joined(separator: ", and ")
    }

    private func holders(of device: GPUDevice, in ledger: Ledger) -> [Ledger.Replica] {
        ledger.replicas(on: device.name, of: self.site.id, boot: self.site.boot)
    }
}

extension MemberFacts {
    /// The same member, as if it had no other device.
    fileprivate func only(_ device: GPUDevice) -> MemberFacts {
        let kept = self.capabilities.filter { key, _ in
            GPUDevice.name(inKey: key).map { (device.name + ".").hasPrefix($0 + ".") } ?? true
        }
        return MemberFacts(
            name: self.name, zone: self.zone, version: self.version, labels: self.labels.map { Label($0, $1) },
            capabilities: kept.map { Label($0, $1) }, roundTrip: self.roundTrip)
    }
}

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
    private let wantedBytes: Int
    /// Those that meet the requirement and are large enough.
    private let devices: [GPUDevice]
    private let key: String

    /// - Parameter need: what a replica is known to need on this node.
    init(_ site: Survey.Site, for deployment: Deployment, need: GPUNeed?, failures: [Ledger.Failure], at now: UInt64)
        throws(Refusal)
    {
        if site.isGone, site.takesOnlyAskedWork { throw Refusal(reason: "it is switched off or asleep") }
        if site.isGone { throw Refusal(reason: site.state == .dead ? "it is dead" : "it has left") }
        let verdict = deployment.placement.requires?.evaluate(site.facts)
        if let verdict, !verdict.qualifies { throw Refusal(reason: verdict.explanation) }
        guard let report = site.report else { throw Refusal(reason: "it does not answer", isLasting: false) }
        if report.isDraining { throw Refusal(reason: "it is being drained") }
        // A worker's background tasks would begin at once.
        if report.isPaused == true, deployment.kind == .worker { throw Refusal(reason: "the mesh is paused") }
        // A requirement about a GPU gets that GPU, even if no memory is reserved.
        var request = deployment.gpu ?? Deployment.GPURequest(bytes: 0, count: verdict?.device == nil ? 0 : 1)
        request.bytes = max(request.bytes, need?.least ?? 0)
        self.request = request
        self.wantedBytes = need?.wanted ?? 0
        if request.count > 0, let first = report.devices.first,
            !report.devices.contains(where: deployment.acceptsVendor)
        {
            let example = "gpu.model == \"\(first.model ?? "NAME")\""
            throw Refusal(reason: "it has no NVIDIA GPU; name another in spec.requires, such as \(example)")
        }
        if request.count > 0, report.devices.isEmpty {
            throw Refusal(reason: "it has no GPU that NVIDIA's driver or a llama-server in its PATH lists")
        }
        let usable = report.devices.filter {
            deployment.accepts($0, of: site.facts) && need?.unusable.contains($0.name) != true
        }
        do { self.devices = try Self.devices(for: request, among: usable) } catch {
            guard let integrated = report.devices.first(where: deployment.passesOver) else { throw error }
            let example = "gpu.model == \"\(integrated.model ?? "NAME")\""
            throw Refusal(reason: "\(error.reason); to use its integrated GPU, put \(example) into spec.requires")
        }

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

    private static func devices(for request: Deployment.GPURequest, among usable: [GPUDevice]) throws(Refusal)
        -> [GPUDevice]
    {
        guard request.count > 0 else { return [] }
        let large = usable.filter { $0.total >= request.bytes }
        guard large.count < request.count else { return large }
        guard usable.count >= request.count, let largest = usable.map(\.total).max() else {
            throw Refusal(reason: "it has \(counted(usable.count, "suitable GPU")), \(request.count) needed")
        }
        let sizes = SizeText(needed: request.bytes, available: usable.map(\.total))
        throw Refusal(
            reason: large.isEmpty
                ? "its largest GPU has \(sizes.text(largest)), \(sizes.needed) needed"
                : "it has \(counted(large.count, "GPU")) of \(sizes.needed), \(request.count) needed")
    }

    /// With `memory: auto`, until a replica has reported its need.
    var isSizeUnknown: Bool { self.request.isEstimated && self.request.bytes == 0 }

    func largestRoom(in ledger: Ledger) -> Int {
        self.devices.map { min(self.unreserved(on: $0, in: ledger), $0.free) }.max() ?? 0
    }

    /// Whether the engine would get a shorter context than the usual one.
    func isTight(in ledger: Ledger) -> Bool {
        self.wantedBytes > self.request.bytes && self.largestRoom(in: ledger) < self.wantedBytes
    }

    /// The devices for the replica once those in `gone` have ended, or nil if there would be no room.
    ///
    /// - Parameter countsStarting: subtract starting replicas from the free memory, since they may not have taken theirs.
    func choose(in ledger: Ledger, without gone: Set<Int> = [], countsStarting: Bool = true) -> [GPUDevice]? {
        let fitting = self.devices.compactMap { device -> (device: GPUDevice, twins: Int, room: Int)? in
            let holders = self.holders(of: device, in: ledger)
            let staying = holders.filter { !gone.contains($0.id) }
            let pending = countsStarting ? staying.filter(\.isStarting).bytes : 0
            let free = device.free + holders.bytes - staying.bytes - pending
            let room = min(self.unreserved(on: device, in: ledger, without: gone), free)
            guard room >= self.request.bytes || self.request.bytes == 0 else { return nil }
            return (device, staying.count { $0.key == self.key }, room)
        }
        guard fitting.count >= self.request.count else { return nil }
        // The tightest fit leaves the large gaps to large models. NVIDIA's cards come before those of other vendors.
        return fitting.sorted {
            ($0.device.isCUDAOrDeclared ? 0 : 1, $0.twins, $0.room, $0.device.name)
                < ($1.device.isCUDAOrDeclared ? 0 : 1, $1.twins, $1.room, $1.device.name)
        }
        .prefix(self.request.count).map(\.device)
    }

    /// The replicas that reserve memory on any suitable device.
    func holders(in ledger: Ledger) -> [Ledger.Replica] {
        Set(self.devices.flatMap { self.holders(of: $0, in: ledger) }).filter { $0.bytes > 0 }.sorted { $0.id < $1.id }
    }

    /// Why `choose` finds no room.
    func shortage(in ledger: Ledger) -> String {
        let sizes = SizeText(
            needed: self.request.bytes,
            available: self.devices.flatMap { [$0.free, self.unreserved(on: $0, in: ledger)] })
        let devices = self.devices.prefix(8).map { device in
            let holders = self.holders(of: device, in: ledger)
            let keys = holders.map { $0.key + ($0.node == self.site.id ? "" : " on another node of that machine") }
            let names = holders.isEmpty ? "" : " by " + keys.joined(separator: " and ")
            return "\(device.name) has \(sizes.text(device.free)) free of \(sizes.text(device.total)), with "
                + "\(sizes.text(holders.bytes)) reserved\(names)"
        }
        return "\(sizes.needed) needed on \(counted(self.request.count, "GPU")), but "
            + devices.joined(separator: ", and ")
    }

    private func holders(of device: GPUDevice, in ledger: Ledger) -> [Ledger.Replica] {
        ledger.replicas(on: Card(device), of: self.site.id, boot: self.site.boot)
    }

    private func unreserved(on device: GPUDevice, in ledger: Ledger, without gone: Set<Int> = []) -> Int {
        ledger.room(on: Card(device), of: self.site.id, boot: self.site.boot, without: gone)
    }
}

extension MemberFacts {
    /// The same member, as if it had no other device.
    func only(_ device: GPUDevice) -> MemberFacts {
        let kept = self.capabilities.filter { key, _ in
            GPUDevice.name(inKey: key).map { (device.name + ".").hasPrefix($0 + ".") } ?? true
        }
        return MemberFacts(
            name: self.name, zone: self.zone, version: self.version, labels: self.labels.map { Label($0, $1) },
            capabilities: kept.map { Label($0, $1) }, roundTrip: self.roundTrip)
    }
}

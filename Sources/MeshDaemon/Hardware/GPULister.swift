internal import MeshCore
internal import MeshServing
internal import MeshTransport
internal import Synchronization

/// Runs the lister now and then. Each run has its own thread, so a lister that hangs delays nothing else.
final class GPULister: Sendable {
    private static let period = Duration.seconds(60)
    /// When a device has disappeared, the next run confirms it.
    private static let confirmationPause = Duration.seconds(2)

    struct Latest: Sendable {
        /// Nil before the first run, and on a machine without the program.
        var listing: DeviceListing?
        /// Counts the runs that have ended.
        var number = 0
    }

    private struct State {
        var latest = Latest()
        var begun = 0
        var dueAt: Instant?
        var isRunning = false
        var process: ListerProcess?
        var isStopped = false
        /// The log of loading an empty model, and the descriptions of the devices that were listed then.
        var loading: (devices: [String], log: String) = ([], "")
    }

    private let setting: ListerSetting
    private let nvml: NVMLSetting
    private let state = Mutex(State())

    init(_ setting: ListerSetting, beside nvml: NVMLSetting) {
        self.setting = setting
        self.nvml = nvml
    }

    var latest: Latest { self.state.withLock { $0.latest } }

    /// Makes a run due at once, and returns the number that `latest` will have after it.
    func request() -> Int {
        self.state.withLock { state in
            state.dueAt = nil
            return state.begun + 1
        }
    }

    /// Kills a lister that is running, so that it does not outlive the node.
    func stop() {
        self.state.withLock { state in
            state.isStopped = true
            state.process?.end()
        }
    }

    /// Starts a run if one is due and the last one's process is gone. Only one thread may call it.
    func runIfDue(onEnd: @escaping @Sendable () -> Void) {
        let isDue = self.state.withLock { state in
            guard !state.isRunning, state.dueAt.map({ Instant.now() >= $0 }) ?? true else { return false }
            (state.begun, state.dueAt, state.isRunning) = (state.begun + 1, Instant.now() + Self.period, true)
            return true
        }
        guard isDue else { return }
        let program = self.setting.find()
        if let program, tryStartThread({ self.run(program, onEnd: onEnd) }) { return }
        self.publish(program == nil ? nil : DeviceListing(SpawnFailure(reason: "the node is out of threads")))
        self.state.withLock { $0.isRunning = false }
    }

    private func run(_ program: String, onEnd: () -> Void) {
        var processes: [ListerProcess] = []
        func start(loads: Bool) throws(SpawnFailure) -> ListerProcess {
            processes.last?.end()
            let process = try ListerProcess(program, hidesCUDA: self.nvml.hasDriver, loads: loads)
            processes.append(process)
            self.state.withLock { state in
                state.process = process
                if state.isStopped { process.end() }
            }
            return process
        }
        do throws(SpawnFailure) {
            let listing = try start(loads: false).read()
            self.publish(listing.changing { self.markingIntegrated($0) { try? start(loads: true).output() } })
        } catch {
            self.publish(DeviceListing(error))
        }
        self.state.withLock { $0.process = nil }
        processes.last?.end()
        for process in processes { process.reap() }
        self.state.withLock { $0.isRunning = false }
        onEnd()
    }

    /// A listing does not tell which GPUs are integrated, so `load` is called once for each set of devices,
    /// unless the machine has only one.
    private func markingIntegrated(_ devices: [EngineDevice], load: () -> String?) -> [EngineDevice] {
        // The lister may not see NVIDIA's cards.
        guard devices.count > (self.nvml.hasDriver ? 0 : 1) else { return devices }
        var loading = self.state.withLock { $0.loading }
        if loading.devices != devices.map(\.description) {
            loading = (devices.map(\.description), load() ?? "")
            self.state.withLock { $0.loading = loading }
        }
        return devices.map { device in
            var device = device
            device.isIntegrated = device.isIntegrated(inLog: loading.log)
            return device
        }
    }

    private func publish(_ listing: DeviceListing?) {
        self.state.withLock { state in
            if case .devices(let before)? = state.latest.listing, case .devices(let now)? = listing,
                now.count < before.count, state.dueAt != nil
            {
                state.dueAt = Instant.now() + Self.confirmationPause
            }
            state.latest = Latest(listing: listing, number: state.begun)
        }
    }
}

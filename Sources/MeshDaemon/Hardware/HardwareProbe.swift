internal import Glibc
internal import MeshCore
internal import MeshTransport
internal import Synchronization

/// Reads the machine again and again, on a thread of its own: a file system or a driver that does not answer holds
/// nobody else up.
final class HardwareProbe: Sendable {
    /// Between readings.
    static let period = Duration.seconds(5)
    /// A reading that is older than this does not count any more.
    private static let ageMax = GPUReader.firstAnswerMax + period * 3

    struct Reading: Sendable {
        var host: HostReading
        /// nil where there is no GPU driver, and the lister finds nothing.
        var gpus: GPUAnswer?
        var at: Instant
    }

    private struct State {
        var reading: Reading?
        var inventory = GPUInventory()
        var isStopped = false
        /// Calls of `readAgain`, and how many of them had been made when the last reading began.
        var requests = 0
        var answered = 0
    }

    private let state = Mutex(State())
    private let started = Instant.now()
    private let dataDirectory: String
    private let nvml: NVMLSetting
    private let lister: GPULister
    /// A socket pair that ends the pause between readings.
    private let wake: (read: Int32, write: Int32)

    init(dataDirectory: String, nvml: NVMLSetting, lister: ListerSetting?) {
        self.dataDirectory = dataDirectory
        self.nvml = nvml
        self.lister = GPULister(lister ?? ListerSetting(beside: nvml), beside: nvml)
        var ends: [Int32] = [-1, -1]
        // The array has room for both descriptors. Without them, `readAgain` waits for the next regular reading.
        let flags = SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
        unsafe socketpair(AF_UNIX, Int32(flags), 0, &ends)
        self.wake = (ends[0], ends[1])
    }

    deinit {
        close(self.wake.read)
        close(self.wake.write)
    }

    enum Latest: Sendable {
        /// The first is still being made.
        case none
        case reading(Reading)
        /// None for so long that the machine does not answer.
        case silence
    }

    func latest(at now: Instant) -> Latest {
        let reading = self.state.withLock { $0.reading }
        guard now - (reading?.at ?? self.started) < Self.ageMax else { return .silence }
        return reading.map { .reading($0) } ?? .none
    }

    var inventory: GPUInventory { self.state.withLock { $0.inventory } }

    func start() {
        startThread { [self] in
            let gpus = GPUReader(self.nvml)
            while !self.state.withLock({ $0.isStopped }) {
                self.lister.runIfDue { self.endPause() }
                self.read(gpus)
                // Both pointers are to local values, and last for the call.
                var waiting = pollfd(fd: self.wake.read, events: Int16(POLLIN), revents: 0)
                var bytes = UInt64(0)
                unsafe poll(&waiting, 1, Int32(Self.period / .milliseconds(1)))
                while unsafe recv(self.wake.read, &bytes, 8, 0) > 0 {}
            }
        }
    }

    /// Returns after a reading that began after the call, or when the driver's time is up.
    func readAgain() async {
        await self.listAgain()
        let request = self.state.withLock { state in
            state.requests += 1
            return state.requests
        }
        self.endPause()
        let deadline = Instant.now() + GPUReader.firstAnswerMax
        while self.state.withLock({ $0.answered < request && !$0.isStopped }), Instant.now() < deadline {
            guard (try? await Task.sleep(for: .milliseconds(10))) != nil else { return }
        }
    }

    /// Not waited for: the thread may be in a call that does not return, and holds nothing that anybody needs.
    func stop() {
        self.state.withLock { $0.isStopped = true }
        self.lister.stop()
    }

    private func endPause() {
        unsafe send(self.wake.write, "!", 1, Int32(MSG_NOSIGNAL))  // a literal of one byte
    }

    /// Waits for a new listing, but only if the last one has contributed a device.
    private func listAgain() async {
        let devices = self.state.withLock { $0.reading?.gpus?.reading?.devices } ?? []
        guard devices.contains(where: { $0.listedName != nil }) else { return }
        let number = self.lister.request()
        self.endPause()
        let deadline = Instant.now() + ListerProcess.timeout
        while self.lister.latest.number < number, !self.state.withLock({ $0.isStopped }), Instant.now() < deadline {
            guard (try? await Task.sleep(for: .milliseconds(10))) != nil else { return }
        }
    }

    private func read(_ gpus: GPUReader) {
        let requests = self.state.withLock { $0.requests }
        let host = HostReading(dataDirectory: self.dataDirectory)
        // Told before the driver is asked, which may take its time at first.
        self.state.withLock { if $0.reading == nil { $0.reading = Reading(host: host, gpus: nil, at: .now()) } }
        let nvml = gpus.read()
        let listed = self.lister.latest
        self.state.withLock { state in
            let answer = state.inventory.join(nvml, listed)
            (state.reading, state.answered) = (Reading(host: host, gpus: answer, at: .now()), requests)
        }
    }
}

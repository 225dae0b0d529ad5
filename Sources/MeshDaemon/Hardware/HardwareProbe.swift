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
        /// nil where there is no GPU driver.
        var gpus: GPUAnswer?
        var at: Instant
    }

    private struct State {
        var reading: Reading?
        var isStopped = false
        /// Calls of `readAgain`, and how many of them had been made when the last reading began.
        var requests = 0
        var answered = 0
    }

    private let state = Mutex(State())
    private let started = Instant.now()
    private let dataDirectory: String
    private let nvml: NVMLSetting
    /// A socket pair that ends the pause between readings.
    private let wake: (read: Int32, write: Int32)

    init(dataDirectory: String, nvml: NVMLSetting) {
        self.dataDirectory = dataDirectory
        self.nvml = nvml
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

    func start() {
        startThread { [self] in
            let gpus = GPUReader(self.nvml)
            while !self.state.withLock({ $0.isStopped }) {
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
        let request = self.state.withLock { state in
            state.requests += 1
            return state.requests
        }
        unsafe send(self.wake.write, "!", 1, Int32(MSG_NOSIGNAL))  // a literal of one byte
        let deadline = Instant.now() + GPUReader.firstAnswerMax
        while self.state.withLock({ $0.answered < request && !$0.isStopped }), Instant.now() < deadline {
            guard (try? await Task.sleep(for: .milliseconds(10))) != nil else { return }
        }
    }

    /// Not waited for: the thread may be in a call that does not return, and holds nothing that anybody needs.
    func stop() { self.state.withLock { $0.isStopped = true } }

    private func read(_ gpus: GPUReader) {
        let requests = self.state.withLock { $0.requests }
        let host = HostReading(dataDirectory: self.dataDirectory)
        // Told before the driver is asked, which may take its time at first.
        self.state.withLock { if $0.reading == nil { $0.reading = Reading(host: host, gpus: nil, at: .now()) } }
        let answer = gpus.read()
        self.state.withLock { ($0.reading, $0.answered) = (Reading(host: host, gpus: answer, at: .now()), requests) }
    }
}

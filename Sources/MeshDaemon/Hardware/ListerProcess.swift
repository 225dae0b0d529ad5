internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshServing

/// The result of one run of `llama-server --list-devices`.
enum DeviceListing: Hashable, Sendable {
    case devices([EngineDevice])
    /// The lister crashed after it had named these devices, so there may be more.
    case unconfirmed([EngineDevice])
    case failure(String)

    /// The same listing, with the result of `change` for its devices.
    func changing(_ change: ([EngineDevice]) -> [EngineDevice]) -> DeviceListing {
        switch self {
        case .devices(let devices): .devices(change(devices))
        case .unconfirmed(let devices): .unconfirmed(change(devices))
        case .failure: self
        }
    }
}

/// One run of `llama-server` that asks about its devices, in a process group of its own.
package struct ListerProcess: Sendable {
    /// The lister wakes every GPU of the machine, as NVML does for its first answer.
    static let timeout = GPUReader.firstAnswerMax
    private static let outputBytesMax = 256 << 10
    /// A GGUF file of version 3 that has no tensor and names only its architecture. It is padded to 96 bytes.
    private static let emptyModel = """
        GGUF\u{3}\0\0\0\0\0\0\0\0\0\0\0\u{1}\0\0\0\0\0\0\0\u{14}\0\0\0\0\0\0\0general.architecture\
        \u{8}\0\0\0\u{5}\0\0\0\0\0\0\0llama\(String(repeating: "\0", count: 27))
        """

    private let id: pid_t
    private let program: String
    private let socket: Int32

    /// - Parameters:
    ///   - hidesCUDA: NVML reports NVIDIA's cards, and asking CUDA about one would take some of its memory.
    ///   - loads: it loads an empty model instead of listing, and so logs the devices that it prefers.
    init(_ program: String, hidesCUDA: Bool, loads: Bool = false) throws(SpawnFailure) {
        var ends: [Int32] = [-1, -1]
        // The array has room for both descriptors, and strerror's text is copied at once.
        guard unsafe socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw SpawnFailure(reason: unsafe String(cString: strerror(errno)))
        }
        defer { close(ends[1]) }
        // LLAMA_ARG_RPC would add the devices of other machines, and a wrong LLAMA_ARG_DEVICE would end the lister.
        var environment = ProcessInfo.processInfo.environment
            .filter { !$0.key.hasPrefix("MESHNODE_") && !$0.key.hasPrefix("LLAMA_ARG_") }
            .filter { Inheritance.ofEngines.includes($0.key) }
        if hidesCUDA {
            // ROCm reads CUDA's variable unless it has its own. It ignores the numbers behind its last device.
            let all = (0..<GPUReading.devicesMax).map(String.init).joined(separator: ",")
            environment["HIP_VISIBLE_DEVICES"] =
                environment["HIP_VISIBLE_DEVICES"] ?? environment["CUDA_VISIBLE_DEVICES"] ?? all
            environment["CUDA_VISIBLE_DEVICES"] = ""
        }
        do {
            self.id = try spawn(
                ["meshnode", "read-gpus", "--lister=" + program] + (loads ? ["--loads"] : []),
                environment.map { "\($0.key)=\($0.value)" }, standardInputOutput: ends[1])
        } catch {
            close(ends[0])
            throw error
        }
        self.program = program
        self.socket = ends[0]
    }

    /// In the child: becomes the lister, with none of the daemon's files and with an alarm that survives the daemon.
    package static func become(_ program: String, loads: Bool) -> Never {
        closefrom(STDERR_FILENO + 1)
        dup2(STDOUT_FILENO, STDERR_FILENO)
        // Dispatch's threads block signals, and the lister would inherit that. The pointers are to a local value.
        var signals = sigset_t()
        unsafe sigemptyset(&signals)
        unsafe pthread_sigmask(SIG_SETMASK, &signals, nil)
        alarm(UInt32(Self.timeout / .seconds(1)) + 1)
        var words = [program, "--list-devices"]
        if loads {
            // The file has no name, and stays open for the lister. The text lasts for the call.
            guard let file = unsafe tmpfile() else { exit(127) }
            let descriptor = unsafe fileno(file)
            _ = unsafe write(descriptor, Self.emptyModel, Self.emptyModel.utf8.count)
            words = [program, "--verbose", "--port", "0", "--model", "/dev/fd/\(descriptor)"]
        }
        // The copies are never freed, because the process is replaced or exits.
        let arguments: [UnsafeMutablePointer<CChar>?] = unsafe words.map { unsafe strdup($0) } + [nil]
        unsafe execv(program, arguments)
        say(unsafe String(cString: strerror(errno)))
        exit(127)
    }

    /// Its output, or nil if that does not end in time. It can be read only once.
    func output(by deadline: ContinuousClock.Instant = .now + Self.timeout) -> String? {
        defer { close(self.socket) }
        var output: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            guard ContinuousClock.now < deadline else { return nil }
            var waiting = pollfd(fd: self.socket, events: Int16(POLLIN), revents: 0)
            // Both pointers are to local values, and last for the call.
            guard unsafe poll(&waiting, 1, 100) > 0 else { continue }
            let count = unsafe chunk.withUnsafeMutableBytes { unsafe recv(self.socket, $0.baseAddress, $0.count, 0) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { break }
            output = Array((output + chunk[..<count]).suffix(Self.outputBytesMax))
        }
        return String(decoding: output, as: UTF8.self)
    }

    /// Blocks for at most `timeout`. `end` and `reap` must follow.
    func read() -> DeviceListing {
        let deadline = ContinuousClock.now + Self.timeout
        guard let text = self.output(by: deadline) else { return self.failure("did not end within \(Self.timeout)") }
        guard text.contains("Available devices:") else {
            let last = text.split(whereSeparator: \.isNewline).last.map { printable(String($0.suffix(200))) }
            return self.failure("printed no list: \(last ?? "no output")")
        }
        let devices = EngineDevice.all(inListing: text)
        if self.succeeds(by: deadline) { return .devices(devices) }
        // Some drivers crash as their process exits, which must not hide the devices.
        return devices.isEmpty ? self.failure("failed before it had listed a device") : .unconfirmed(devices)
    }

    /// Whether the process exits with 0. It is not reaped, so its id stays valid for `end`.
    private func succeeds(by deadline: ContinuousClock.Instant) -> Bool {
        repeat {
            // A union with pointers, of which only numbers are read. The kernel writes to it only during the call.
            var info = unsafe siginfo_t()
            guard unsafe waitid(P_PID, id_t(self.id), &info, WEXITED | WNOHANG | WNOWAIT) == 0 else { return false }
            // The status is the exit code or the number of the signal.
            if unsafe info.si_signo == SIGCHLD { return unsafe info._sifields._sigchld.si_status == 0 }
            usleep(2_000)
        } while ContinuousClock.now < deadline
        return false
    }

    /// Kills its process group. It must not be called after `reap`.
    func end() { kill(-self.id, SIGKILL) }

    /// Blocks until the process is gone. One that hangs in a driver may never be.
    func reap() { while waitpid(self.id, nil, 0) < 0, errno == EINTR {} }

    private func failure(_ what: String) -> DeviceListing {
        .failure("'\(self.program) --list-devices' \(what); repair it, or set --gpu-lister to another one or to none")
    }
}

extension DeviceListing {
    init(_ failure: SpawnFailure) { self = .failure("the GPU lister cannot be started: \(failure.reason)") }
}

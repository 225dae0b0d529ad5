internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// Logs the signal and the backtrace of a crash, and then lets the signal end the process.
///
/// Swift's own backtracer needs a helper program that the packages lack, and it prints memory, which can hold keys.
/// The heap may be corrupt when the handler runs, so its buffers and texts are made beforehand. Its pointers are to
/// those buffers, which are never freed.
@safe final class CrashHandler {
    /// A file that is mapped into the process. `bias` is what loading has added to the addresses in it.
    private struct Image {
        var name: [UInt8]
        var addresses: Range<UInt>
        var bias: UInt
    }

    private static let signals = [
        SIGILL: "SIGILL", SIGTRAP: "SIGTRAP", SIGABRT: "SIGABRT", SIGBUS: "SIGBUS", SIGFPE: "SIGFPE",
        SIGSEGV: "SIGSEGV", SIGSYS: "SIGSYS",
    ]
    private static let framesMax = 64
    private static let lineBytesMax = 16 << 10
    /// A log that blocks must not keep a crashed process alive.
    private static let secondsMax: UInt32 = 5
    private static let isCrashing = Atomic(false)
    /// Set once, before the handler is installed.
    nonisolated(unsafe) private static var shared: CrashHandler?

    private let file: Int32
    private let images = CrashHandler.images()
    /// The texts around the time, the signal and the frames, for the log and for the file.
    private let logParts: [[UInt8]]
    private let fileParts: [[UInt8]]
    /// By the signal's number.
    private let names = (0..<32).map { Array((CrashHandler.signals[$0] ?? "").utf8) }
    private var earlierActions = Array(repeating: sigaction(), count: 32)
    private let frames = UnsafeMutablePointer<UnsafeMutableRawPointer?>.allocate(capacity: framesMax)
    private let line = UnsafeMutablePointer<UInt8>.allocate(capacity: lineBytesMax)
    private var length = 0
    /// Swift's Glibc module lacks execinfo.h. The type is that of backtrace(3).
    private let backtrace = unsafe unsafeBitCast(
        dlsym(nil, "backtrace"),
        to: (@convention(c) (UnsafeMutablePointer<UnsafeMutableRawPointer?>, Int32) -> Int32)?.self)

    /// - Parameter file: a descriptor that gets the `Crash`, for the next start.
    static func install(format: NodeConfiguration.LogFormat, file: Int32) {
        let handler = CrashHandler(format: format, file: file)
        unsafe Self.shared = handler
        // The first calls load the unwinder and the time zone.
        _ = unsafe handler.backtrace?(handler.frames, 1)
        handler.appendTime()
        var action = sigaction()
        action.sa_flags = SA_SIGINFO | SA_ONSTACK
        unsafe action.__sigaction_handler.sa_sigaction = { number, information, _ in
            unsafe CrashHandler.shared?.handle(number, isFault: (information?.pointee.si_code ?? 0) > 0)
        }
        unsafe sigfillset(&action.sa_mask)
        unsafe sigdelset(&action.sa_mask, SIGALRM)
        for number in self.signals.keys { unsafe sigaction(number, &action, &handler.earlierActions[Int(number)]) }
    }

    private init(format: NodeConfiguration.LogFormat, file: Int32) {
        func parts(_ text: String) -> [[UInt8]] {
            (text + "\n").split(separator: "@", omittingEmptySubsequences: false).map { Array($0.utf8) }
        }
        let crash = Crash(time: "@", signal: "@", version: Daemon.version, commit: BuildCommit.value, backtrace: "@")
        let record = LogRecord(level: .critical, part: "node", message: "the daemon crashed", fields: crash.fields)
        self.file = file
        self.logParts = parts(format == .json ? LogText.json(record, at: "@") : LogText.text(record, at: "@"))
        self.fileParts = parts(crash.line)
    }

    private func handle(_ number: Int32, isFault: Bool) {
        // The first thread that crashes ends the process.
        while Self.isCrashing.exchange(true, ordering: .relaxed) { sleep(1) }
        var alarms = sigset_t()
        unsafe sigaddset(&alarms, SIGALRM)
        unsafe pthread_sigmask(SIG_UNBLOCK, &alarms, nil)
        alarm(Self.secondsMax)
        let count = Int(unsafe self.backtrace?(self.frames, Int32(Self.framesMax)) ?? 0)
        self.write(self.logParts, signal: number, frames: count, to: STDERR_FILENO)
        self.write(self.fileParts, signal: number, frames: count, to: self.file)
        alarm(0)
        // In a developer's build, Swift's backtracer or a sanitizer gets a fault next.
        var next = isFault ? self.earlierActions[Int(number)] : sigaction()
        unsafe sigaction(number, &next, nil)
        raise(number)
    }

    private func write(_ parts: [[UInt8]], signal: Int32, frames: Int, to descriptor: Int32) {
        self.length = 0
        self.append(parts[0])
        self.appendTime()
        self.append(parts[1])
        self.append(self.names[Int(signal)])
        self.append(parts[2])
        // Without optimization, a `for` loop allocates.
        var index = 0
        while index < frames {
            if index > 0 { self.append(UInt8(ascii: ",")) }
            self.append(frame: UInt(bitPattern: unsafe self.frames[index]))
            index += 1
        }
        self.append(parts[3])
        _ = unsafe Glibc.write(descriptor, self.line, self.length)
    }

    /// Such as `meshnode+0x1a2b`: the address that the file's symbols have.
    private func append(frame address: UInt) {
        var offset = address
        var index = 0
        while index < self.images.count, !self.images[index].addresses.contains(address) { index += 1 }
        if index < self.images.count {
            self.append(self.images[index].name)
            self.append(UInt8(ascii: "+"))
            offset -= self.images[index].bias
        }
        self.append(UInt8(ascii: "0"))
        self.append(UInt8(ascii: "x"))
        var shift = max(0, (UInt.bitWidth - 1 - offset.leadingZeroBitCount) / 4 * 4)
        while shift >= 0 {
            let digit = UInt8(offset >> UInt(shift) & 15)
            self.append(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
            shift -= 4
        }
    }

    private func appendTime() {
        var now = time(nil)
        var parts = unsafe tm()
        unsafe gmtime_r(&now, &parts)
        let format: StaticString = "%Y-%m-%dT%H:%M:%S.000Z"
        self.length += unsafe strftime(
            UnsafeMutableRawPointer(self.line + self.length).assumingMemoryBound(to: CChar.self), 32,
            UnsafeRawPointer(format.utf8Start).assumingMemoryBound(to: CChar.self), &parts)
    }

    private func append(_ bytes: [UInt8]) {
        var index = 0
        while index < bytes.count {
            self.append(bytes[index])
            index += 1
        }
    }

    private func append(_ byte: UInt8) {
        guard self.length < Self.lineBytesMax else { return }
        unsafe self.line[self.length] = byte
        self.length += 1
    }

    /// The code in /proc/self/maps. The program is called `meshnode`, whatever name its file has.
    private static func images() -> [Image] {
        let maps = (try? FileIO.read("/proc/self/maps", limit: 4 << 20)) ?? []
        let program = (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? "/meshnode"
        var starts: [Substring: UInt] = [:]
        var images: [Image] = []
        for line in String(decoding: maps, as: UTF8.self).split(separator: "\n") {
            let fields = line.split(separator: " ", maxSplits: 5)
            let ends = fields[0].split(separator: "-").compactMap { UInt($0, radix: 16) }
            guard fields.count == 6, ends.count == 2, fields[5].contains("/") else { continue }
            let start = starts[fields[5]] ?? ends[0]
            starts[fields[5]] = start
            guard fields[1].contains("x"), let header = unsafe UnsafeRawPointer(bitPattern: start) else { continue }
            // A loaded file begins with its ELF header. The type 2 is a program that is linked to a fixed address.
            let isFixed = unsafe header.load(fromByteOffset: 16, as: UInt16.self) == 2
            let file = fields[5].split(separator: "/").last?.filter { $0.isLetter || $0.isNumber || "._-".contains($0) }
            let name = fields[5].hasSuffix(program) ? "meshnode" : file ?? ""
            images.append(Image(name: Array(name.utf8), addresses: ends[0]..<ends[1], bias: isFixed ? 0 : start))
        }
        return images
    }
}

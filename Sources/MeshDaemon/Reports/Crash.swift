internal import Glibc
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMembership

/// What `CrashHandler` has recorded of a crash.
struct Crash: Encodable {
    var time: String
    var signal: String
    var version: String
    var commit: String?
    var backtrace: String

    /// For the log. The signal comes before the backtrace, as in `line`.
    var fields: [Label] {
        [
            Label("signal", self.signal), Label("version", self.version), Label("commit", self.commit ?? "unknown"),
            Label("backtrace", self.backtrace),
        ]
    }

    /// For the file.
    var line: String { ([self.time] + self.fields.map(\.value)).joined(separator: " ") }
}

extension Crash {
    fileprivate init?(file: String) {
        guard let bytes = try? FileIO.read(file, limit: 64 << 10) else { return nil }
        let words = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace).map(String.init)
        guard words.count == 5 else { return nil }
        self.init(time: words[0], signal: words[1], version: words[2], commit: words[3], backtrace: words[4])
    }
}

/// The files by which a start learns how the previous process ended.
///
/// `running` exists until the daemon stops in order, and a crash is written into it. The next start renames it to `crash`.
struct CrashFiles {
    private static let recentMilliseconds: UInt64 = 7 * 86_400_000

    let directory: String

    private var running: String { self.directory + "/running" }
    private var kept: String { self.directory + "/crash" }

    var last: Crash? { Crash(file: self.running) ?? Crash(file: self.kept) }

    /// Logs an abrupt end of the previous process, unless its cause `isKnown`, and prepares for a crash of this one.
    func begin(format: NodeConfiguration.LogFormat, isKnown: Bool) {
        let logger = Logger(label: "node")
        // The paths last for their calls. Without the file, a crash is still logged.
        if let crash = Crash(file: self.running) {
            let fields = (crash.fields + [Label("at", crash.time)]).map {
                ($0.key, Logger.MetadataValue.string($0.value))
            }
            logger.error(
                "the previous process crashed; 'meshnode doctor --bundle FILE' collects what a report needs",
                metadata: Dictionary(uniqueKeysWithValues: fields))
            _ = unsafe rename(self.running, self.kept)
        } else if !isKnown, unsafe access(self.running, F_OK) == 0 {
            logger.notice(
                "the previous process did not stop in order; its log or the kernel's may say why, unless the power failed"
            )
        }
        let file = unsafe open(self.running, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        CrashHandler.install(format: format, file: file)
    }

    func end() { _ = unsafe unlink(self.running) }

    /// For `doctor`.
    var findings: [Finding] {
        guard let crash = self.last,
            crash.time > wallTime(max(wallClock(), Self.recentMilliseconds) - Self.recentMilliseconds)
        else { return [] }
        return [
            Finding(
                .warning, "crashes", self.directory, "the daemon crashed with \(crash.signal) at \(crash.time)",
                fix: "report it, with the file that 'meshnode doctor --bundle FILE' writes")
        ]
    }
}

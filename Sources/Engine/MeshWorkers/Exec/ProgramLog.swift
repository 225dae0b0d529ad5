internal import Logging
internal import MeshAPI
internal import MeshCore
internal import Subprocess
internal import Synchronization

/// What a program writes besides its answers. It goes to the node's log at a bounded rate, and its end explains a crash.
final class ProgramLog: Sendable {
    private struct State {
        var window = ContinuousClock.now
        var logged = 0
        var dropped = 0
        var errorTail: [UInt8] = []
        var strayLine: String?
        var isErrorClosed = false
    }

    private static let lineBytesMax = 4096
    private static let linesPerSecondMax = 100
    /// With the rest of a crash report, it must fit into the reason of a dead letter.
    private static let tailBytesMax = 240

    private let logger: Logger
    private let state = Mutex(State())

    init(_ logger: Logger) { self.logger = logger }

    /// Until the program closes its standard error. `observe` sees every line.
    func relay(_ output: SubprocessOutputSequence, observe: ([UInt8]) -> Void = { _ in }) async {
        var lines = LineSplitter(lineBytesMax: Self.lineBytesMax)
        do {
            for try await buffer in output {
                for line in lines.add(buffer.bytes) {
                    observe(line.bytes)
                    self.add(line)
                }
            }
        } catch {
            self.logger.debug("standard error cannot be read", metadata: ["error": "\(error)"])
        }
        for line in lines.add([UInt8(ascii: "\n")].raw) where !line.bytes.isEmpty { self.add(line) }
        let dropped = self.state.withLock { state in
            state.isErrorClosed = true
            return state.dropped
        }
        if dropped > 0 {
            self.logger.warning("dropped part of a program's standard error", metadata: ["lines_dropped": "\(dropped)"])
        }
    }

    private func add(_ line: LineSplitter.Line) {
        let bytes = Secrets.redactor.redact(line.bytes)
        self.state.withLock { state in
            let text = bytes.drop { $0 == UInt8(ascii: " ") }.prefix(Self.tailBytesMax - 1)
            state.errorTail = (state.errorTail + [UInt8(ascii: "\n")] + text).suffix(Self.tailBytesMax)
        }
        guard self.admitLine() else { return }
        self.logger.info("\(String(decoding: bytes, as: UTF8.self))\(line.isCut ? " …" : "")")
    }

    /// A line on standard output that is no answer.
    func stray(_ line: [UInt8]) {
        let line = Secrets.redactor.redact(line)
        self.state.withLock { $0.strayLine = ExecLine.quoted(line) }
        guard self.admitLine() else { return }
        self.logger.warning(
            "ignored a line on standard output that is no answer; write such output to standard error",
            metadata: ["line": "\(String(decoding: line.prefix(Self.lineBytesMax), as: UTF8.self))"])
    }

    /// What the program wrote before an answer does not explain a later crash.
    func forget() { self.state.withLock { ($0.errorTail, $0.strayLine) = ([], nil) } }

    /// The end of a crash report. The program has been killed, so this waits a moment for the rest of its output.
    func lastWords() async -> String {
        for doublings in 0..<8 where !self.state.withLock({ $0.isErrorClosed }) {
            try? await Task.sleep(for: .milliseconds(1 << doublings))
        }
        let (tail, stray) = self.state.withLock { ($0.errorTail, $0.strayLine) }
        // The first piece is empty, or the end of a line that was cut off.
        let lines = tail.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).dropFirst()
        let errors = lines.filter { !$0.isEmpty }.map { printable(String(decoding: $0, as: UTF8.self)) }
        return (errors.isEmpty ? "" : "; its standard error ends with: " + errors.joined(separator: " | "))
            + (stray.map { "; it wrote \($0), which is no answer" } ?? "")
    }

    private func admitLine() -> Bool {
        let (isAdmitted, dropped) = self.state.withLock { state in
            var dropped = 0
            if ContinuousClock.now - state.window >= .seconds(1) {
                dropped = state.dropped
                state.window = .now
                state.logged = 0
                state.dropped = 0
            }
            state.logged += 1
            if state.logged > Self.linesPerSecondMax { state.dropped += 1 }
            return (state.logged <= Self.linesPerSecondMax, dropped)
        }
        if dropped > 0 {
            self.logger.warning(
                "a program writes too much to standard error", metadata: ["lines_dropped": "\(dropped)"])
        }
        return isAdmitted
    }
}

internal import FoundationEssentials
internal import MeshAPI
public import MeshPlacement
internal import Subprocess

/// Runs a program once, in the same surroundings as an actor's program.
public enum ProgramRun {
    public enum Outcome: Sendable {
        /// The start of its standard output.
        case succeeded([UInt8])
        /// `lastOutput` is the end of its standard error, or its standard output if that is empty.
        case failed(status: String, lastOutput: [UInt8])
        case notStarted(reason: String)
    }

    private static let errorBytesMax = 4096

    /// Its process group is killed when the program ends or the task is cancelled. `exec.timeout` is not used.
    /// While the node is out of file descriptors or processes, it waits until the task is cancelled.
    public static func run(
        _ exec: ActorDefinition.Exec, input: [UInt8], outputBytesMax: Int, guardian: OrphanGuard?
    ) async -> Outcome {
        let exec = exec.resolved()
        repeat {
            if let outcome = await self.attempt(exec, input: input, outputBytesMax: outputBytesMax, guardian: guardian)
            {
                return outcome
            }
        } while (try? await Task.sleep(for: .milliseconds(200))) != nil
        return .notStarted(reason: ExecHandlers.shortage("file descriptors or processes").message)
    }

    /// Nil if the node lacks the resources to start it.
    private static func attempt(
        _ exec: ActorDefinition.Exec, input: [UInt8], outputBytesMax: Int, guardian: OrphanGuard?
    ) async -> Outcome? {
        guard let permit = SpawnPermit.take() else { return nil }
        do {
            let result = try await ExecHandlers.spawn(exec, guardian: guardian) { execution in
                permit.release()
                return await self.communicate(with: execution, input: input, outputBytesMax: outputBytesMax)
            }
            let (output, errors) = result.closureResult
            let lastOutput = errors.isEmpty ? output : errors
            return switch result.terminationStatus {
            case .exited(0): .succeeded(output)
            case .exited(let code): .failed(status: "exited with status \(code)", lastOutput: lastOutput)
            case .signaled(let signal): .failed(status: "was killed by signal \(signal)", lastOutput: lastOutput)
            }
        } catch let error as SubprocessError {
            let failure = ExecHandlers.startError(error, exec)
            return failure.isShortage ? nil : .notStarted(reason: failure.message)
        } catch {
            return .notStarted(reason: "\(error)")
        }
    }

    private static func communicate(
        with execution: ExecProcess.Running, input: [UInt8], outputBytesMax: Int
    ) async -> (output: [UInt8], errors: [UInt8]) {
        let kill: @Sendable () -> Void = { try? execution.send(signal: .kill, toProcessGroup: true) }
        defer { kill() }
        return await withTaskCancellationHandler {
            async let written: Void = self.write(input, to: execution)
            async let output = self.read(execution.standardOutput) { $0.removeLast(max(0, $0.count - outputBytesMax)) }
            async let errors = self.read(execution.standardError) { $0 = $0.suffix(self.errorBytesMax) }
            let (_, result) = await (written, (output, errors))
            // A program may close its output before it has finished.
            while await ExitStatus.awaited(of: execution.processIdentifier.value) == nil, !Task.isCancelled {}
            return result
        } onCancel: {
            kill()
        }
    }

    /// A program need not read its input, so a failure to write is none of the run.
    private static func write(_ input: [UInt8], to execution: ExecProcess.Running) async {
        _ = try? await execution.standardInputWriter.write(input)
        try? await execution.standardInputWriter.finish()
    }

    /// Reads to the end, so that the program never blocks, and keeps only what `trim` leaves.
    static func read(_ stream: SubprocessOutputSequence, trim: @Sendable (inout [UInt8]) -> Void) async -> [UInt8] {
        var bytes: [UInt8] = []
        var buffers = stream.makeAsyncIterator()
        while let buffer = try? await buffers.next() {
            bytes += Data(buffer: buffer)
            trim(&bytes)
        }
        return bytes
    }
}

public import MeshAPI
public import MeshPlacement
internal import Subprocess

extension ProgramRun {
    /// Runs a program that exchanges lines, until it closes its output or the task is cancelled. Returns how it ended.
    ///
    /// The messages of `input` go to its standard input as they are, and the end of `input` closes that. While the
    /// node is out of file descriptors, it waits.
    public static func exchangeLines(
        with exec: ActorDefinition.Exec, input: MessageQueue, lineBytesMax: Int, guardian: OrphanGuard?,
        receive: @escaping @Sendable (LineSplitter.Line) -> Void
    ) async -> Outcome {
        var permit = SpawnPermit.take()
        while permit == nil, (try? await Task.sleep(for: .milliseconds(200))) != nil { permit = SpawnPermit.take() }
        guard let permit else { return .notStarted(reason: ExecHandlers.shortage("file descriptors").message) }
        do {
            let result = try await ExecHandlers.spawn(exec, guardian: guardian) { execution in
                permit.release()
                return await self.relay(execution, input, lineBytesMax, receive)
            }
            return switch result.terminationStatus {
            case .exited(let code): .failed(status: "exited with status \(code)", lastOutput: result.closureResult)
            case .signaled(let signal):
                .failed(status: "was killed by signal \(signal)", lastOutput: result.closureResult)
            }
        } catch let error as SubprocessError {
            return .notStarted(reason: ExecHandlers.startError(error, exec).message)
        } catch {
            return .notStarted(reason: "\(error)")
        }
    }

    /// Returns the end of the program's standard error.
    private static func relay(
        _ execution: ExecProcess.Running, _ input: MessageQueue, _ lineBytesMax: Int,
        _ receive: @Sendable (LineSplitter.Line) -> Void
    ) async -> [UInt8] {
        let kill: @Sendable () -> Void = { try? execution.send(signal: .kill, toProcessGroup: true) }
        return await withTaskCancellationHandler {
            async let written: Void = self.write(input, to: execution)
            async let errors = self.read(execution.standardError) { $0 = $0.suffix(1_024) }
            var lines = LineSplitter(lineBytesMax: lineBytesMax)
            var buffers = execution.standardOutput.makeAsyncIterator()
            while let buffer = try? await buffers.next() {
                for line in lines.add(buffer.bytes) { receive(line) }
            }
            input.finish()
            _ = await ExitStatus.awaited(of: execution.processIdentifier.value)
            kill()
            await written
            return await errors
        } onCancel: {
            kill()
        }
    }

    private static func write(_ input: MessageQueue, to execution: ExecProcess.Running) async {
        while let message = try? await input.receive(countMax: 1).first {
            guard (try? await execution.standardInputWriter.write(message)) != nil else { break }
        }
        try? await execution.standardInputWriter.finish()
    }
}

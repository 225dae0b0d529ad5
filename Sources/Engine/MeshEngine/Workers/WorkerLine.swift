internal import MeshAPI
internal import MeshRuns

/// One line from a worker. A value that is too large is not parsed, and fails the step or the run that it belongs to.
enum WorkerLine {
    case frame(WorkerFrame)
    /// A request that is answered with this error.
    case refused(key: String, AgentError)
    /// It fails the run, although the function goes on.
    case fatal(WorkerFrame.Outcome)
    /// Progress, which is not recorded.
    case dropped

    private struct Head: Decodable {
        var type: WorkerFrame.Kind
        var key: String?
        var usage: FrameUsage?
    }

    init(_ line: [UInt8]) throws {
        do { try AgentLimits.checkUnparsed(line, as: "the function's value", except: "files") } catch {
            let head = try JSON.decode(Head.self, from: line)
            let key = head.key ?? ""
            let outcome = WorkerFrame.Outcome(error: error, usage: head.usage)
            switch head.type {
            case .progress, .warn, .described: self = .dropped
            case .end: self = .frame(.end(key: key, outcome))
            case .finish: self = .frame(.finish(outcome))
            case .chunk, .note: self = .fatal(outcome)
            default: self = .refused(key: key, error)
            }
            return
        }
        self = .frame(try JSON.decode(from: line))
    }
}

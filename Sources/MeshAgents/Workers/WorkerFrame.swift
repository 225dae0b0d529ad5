internal import MeshAPI

/// A frame of a run, in either direction (docs/reference/worker-protocol.md). Each type uses some of the fields.
struct WorkerFrame: Codable, Sendable {
    /// An error as workers write it.
    struct Failure: Codable, Sendable {
        var code: String
        var message: String
        var hint: String?
        var details: JSONValue?

        init(_ error: AgentError) {
            (self.code, self.message, self.hint, self.details) = (error.code, error.message, error.hint, error.details)
        }
    }

    /// Usage as workers write it.
    struct Count: Codable, Sendable {
        var tokensIn: UInt32?
        var tokensOut: UInt32?
        var cost: Double?
        var model: String?

        var usage: Usage {
            Usage(tokensIn: Int(self.tokensIn ?? 0), tokensOut: Int(self.tokensOut ?? 0), cost: max(0, self.cost ?? 0))
        }

        private enum CodingKeys: String, CodingKey {
            case cost, model
            case tokensIn = "tokens_in"
            case tokensOut = "tokens_out"
        }
    }

    /// The step that takes the chunks and the usage outside all other steps.
    static let body = "body"
    static let keyBytesMax = 512

    var type: String
    var key: String?
    var kind: String?
    var name: String?
    var digest: String?
    var once: Bool?
    var values: Bool?
    var value: JSONValue?
    var data: JSONValue?
    var output: JSONValue?
    var error: Failure?
    var usage: Count?
    var agent: String?
    var input: JSONValue?
    var session: String?
    var context: [String: JSONValue]?
    var timeout: UInt64?
    var budget: Budget?
    var stream: Bool?
    var ms: UInt64?
    var prompt: String?
    var schema: JSONValue?
    var count: Int?
    var files: [String: FileWrite]?
    /// The answer to a request that was too large to parse.
    var refusal: AgentError?

    private enum CodingKeys: String, CodingKey {
        case type, key, kind, name, digest, once, values, value, data, output, error, usage, agent, input, session
        case context, budget, stream, ms, prompt, schema, count, files
        case timeout = "timeout_ms"
    }
}

extension WorkerFrame {
    /// A value that is too large is not parsed, and fails the step or the run that it belongs to. Nil for such progress.
    init?(line: [UInt8]) throws {
        struct Head: Decodable {
            var type: String
            var key: String?
            var usage: Count?
        }
        do { try AgentLimits.checkUnparsed(line, as: "the function's value", except: "files") } catch {
            let head = try JSON.decode(Head.self, from: line)
            switch head.type {
            case "progress": return nil
            case "end": self.init(type: "end", key: head.key, error: Failure(error), usage: head.usage)
            case "finish", "chunk": self.init(type: "finish", error: Failure(error), usage: head.usage)
            default: self.init(type: head.type, key: head.key, refusal: error)
            }
            return
        }
        self = try JSON.decode(from: line)
    }
}

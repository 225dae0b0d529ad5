package import MeshAPI

extension WorkerFrame {
    /// One call of a model, which the node makes and records. It names no address and no key.
    package struct Chat: Codable, Sendable {
        package var model: String
        /// Chat messages. A user's message may have `attach`, the positions of files of the run's input.
        package var messages: [JSONValue]
        /// The key of the chat's previous frame. `messages` then has only what follows those of that frame.
        package var after: String?
        package var tools: [Tool]?
        /// The JSON Schema of the answer.
        package var schema: JSONValue?
        /// How many of the session's last exchanges follow the leading system messages.
        package var history: Int?
        /// `history` is a default, so the model may see more.
        package var movesInBlocks: Bool?
        /// The worker leaves calls of the tool `recall` to the node, if a reply says so.
        package var recall: Bool?
        /// The model gets the session's steering messages.
        package var steer: Bool?
        /// The agent whose tools an `MCP` frame with `all` has listed. The model gets that listing's guidance.
        package var toolsOf: String?
        /// The text reaches the run's readers.
        package var stream: Bool?
        package var temperature: Double?
        package var tokensMax: Int?
        /// An answer that ends at the token limit is no error.
        package var partial: Bool?
        package var parameters: [String: JSONValue]?
        package var digest: String?
        /// The digest with the id of each earlier run in place of this run's.
        package var earlier: [String]?

        private enum CodingKeys: String, CodingKey {
            case model, messages, tools, schema, history, stream, temperature, parameters, digest, earlier
            case after, recall, steer, partial
            case toolsOf = "tools_of"
            case movesInBlocks = "history_blocks"
            case tokensMax = "max_tokens"
        }
    }

    /// Lists the tools of a `kind: Agent`, or with `call` calls one that `server` has.
    package struct MCP: Codable, Sendable {
        package var agent: String
        package var server: String?
        package var call: ToolCall?
        package var serves: CallLink?
        /// The frame is about all tools and skills of the agent.
        package var all: Bool?
        /// With `all`, and in place of a listing: the worker's writes below `/state`, for the run's workspace.
        package var files: [String: FileWrite]?
    }

    /// A function that the worker offers to a model.
    package struct Tool: Codable, Sendable {
        package var name: String
        package var description: String?
        package var parameters: JSONValue
        package var strict: Bool?
    }
}

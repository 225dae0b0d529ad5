package import MeshAPI

/// A run's message to an actor: the worker's frame `actor`, and the request of an agent's actor tool.
package struct ActorCall: Codable, Sendable {
    /// The step's name. It defaults to the method.
    package var name: String?
    package var path: String
    /// Without a method, `arguments` is the whole body.
    package var method: String?
    package var arguments: JSONValue?
    /// An SDK's notes on what the JSON of a method's arguments lacks. They go with the message, and are not in `input`.
    package var exact: JSONValue?
    /// With false, the step ends as soon as the message is sent.
    package var waits: Bool?
    /// In milliseconds. It ends a step that waits, and leaves the message as it is. Any other message expires then.
    package var timeout: UInt64?
    /// In milliseconds, and only for a step that does not wait.
    package var delay: UInt64?
    package var serves: CallLink?

    package init(name: String? = nil, path: String, method: String?, arguments: JSONValue) {
        self.name = name
        self.path = path
        self.method = method
        self.arguments = arguments
    }

    private enum CodingKeys: String, CodingKey {
        case name, path, method, exact, serves
        case arguments = "args"
        case waits = "wait"
        case timeout = "timeout_ms"
        case delay = "delay_ms"
    }

    /// What a replay compares, and what the step shows as its input.
    package var input: JSONValue {
        ["path": .string(self.path), "method": self.method.map(JSONValue.string) ?? .null, "args": self.givenArguments]
    }

    /// A method without arguments gets an empty object.
    package var givenArguments: JSONValue { self.arguments ?? (self.method == nil ? .null : [:]) }
}

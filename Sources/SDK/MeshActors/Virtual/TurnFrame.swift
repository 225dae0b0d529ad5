internal import FoundationEssentials

/// The `turn` frame of docs/reference/worker-protocol.md. A body or state of the wrong shape fails only its turn.
struct TurnFrame<Actor: VirtualActor>: Decodable {
    struct Stored: Decodable {
        let state: Attempt<Actor.State>?

        private enum CodingKeys: CodingKey { case state }

        init(from decoder: any Decoder) throws {
            let fields = try decoder.container(keyedBy: CodingKeys.self)
            // A stored `null` is a value of an optional state.
            self.state = fields.contains(.state) ? try fields.decode(Attempt<Actor.State>.self, forKey: .state) : nil
        }
    }

    enum Input {
        case message(Actor.Message)
        case notice(Notice)
    }

    struct Message: Decodable {
        let id: String
        let sender: String?
        let input: Result<Input, any Error>

        private enum CodingKeys: CodingKey { case id, kind, sender, timer, body }

        init(from decoder: any Decoder) throws {
            let fields = try decoder.container(keyedBy: CodingKeys.self)
            self.id = try fields.decode(String.self, forKey: .id)
            self.sender = try fields.decodeIfPresent(String.self, forKey: .sender).flatMap { $0.isEmpty ? nil : $0 }
            self.input = Result {
                switch try fields.decode(String.self, forKey: .kind) {
                case "timer": .notice(.timer(try fields.decode(String.self, forKey: .timer)))
                case "failure": .notice(.sendFailed(try fields.decode(String.self, forKey: .body)))
                default: .message(try fields.decode(Actor.Message.self, forKey: .body))
                }
            }
        }
    }

    let id: Int
    let message: Message
    let state: Stored?
}

/// A value, or the reason why it could not be decoded.
struct Attempt<Value: Decodable>: Decodable {
    let result: Result<Value, any Error>

    init(from decoder: any Decoder) {
        self.result = Result { try decoder.singleValueContainer().decode(Value.self) }
    }
}

/// Any value in a field of an `Encodable` struct.
struct Erased: Encodable {
    private let value: any Encodable

    init(_ value: any Encodable) { self.value = value }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(self.value)
    }
}

/// The `answer` frame of docs/reference/worker-protocol.md.
struct AnswerFrame: Encodable {
    struct Failure: Encodable {
        let code: String
        let message: String
    }

    struct Send: Encodable {
        let to: String
        let body: Erased
        let afterMilliseconds: Int?

        private enum CodingKeys: String, CodingKey {
            case to, body
            case afterMilliseconds = "after_ms"
        }
    }

    struct Timer: Encodable {
        let name: String
        var afterMilliseconds: Int?
        var everyMilliseconds: Int?
        var cancel: Bool?

        private enum CodingKeys: String, CodingKey {
            case name, cancel
            case afterMilliseconds = "after_ms"
            case everyMilliseconds = "every_ms"
        }
    }

    struct Answer: Encodable {
        let id: String
        var reply: Erased?
        var send: [Send]?
        var timers: [Timer]?
        var error: Erased?
    }

    let type = "answer"
    let id: Int
    var answer: Answer
    var delete: [String]?

    /// Adds the state's JSON to an encoded frame. `JSONEncoder` cannot embed JSON, and would round its numbers.
    static func add(state: Data, to frame: inout Data) {
        let end = #","type":"answer"}"#.utf8.count
        frame.insert(
            contentsOf: Array(#","set":{"state":"#.utf8) + state + [UInt8(ascii: "}")], at: frame.endIndex - end)
    }

    mutating func record(_ effects: Effects) {
        if effects.stateChange == .deleted { self.delete = ["state"] }
        if !effects.messages.isEmpty {
            self.answer.send = effects.messages.map {
                Send(to: $0.path, body: Erased($0.body), afterMilliseconds: $0.delay?.millisecondsRoundedUp)
            }
        }
        if !effects.timers.isEmpty {
            self.answer.timers = effects.timers.sorted { $0.key < $1.key }.map { name, timer in
                switch timer {
                case .after(let delay): Timer(name: name.text, afterMilliseconds: delay.millisecondsRoundedUp)
                case .every(let interval): Timer(name: name.text, everyMilliseconds: interval.millisecondsRoundedUp)
                case .canceled: Timer(name: name.text, cancel: true)
                }
            }
        }
    }
}

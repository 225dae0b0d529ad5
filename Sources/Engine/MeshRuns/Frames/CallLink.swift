/// Names one tool call of a model: the key of the model's step, and the call's index in that reply.
package struct CallID: Hashable, Sendable {
    package var step: String
    package var index: Int

    package init(step: String, index: Int) {
        self.step = step
        self.index = index
    }

    /// The call that an agent in the daemon executes under this key. A swarm's handoff has no model's step in its key.
    package init(key: String) {
        guard let slash = key.lastIndex(of: "/"), let index = Int(key[slash...].dropFirst()) else {
            self.init(step: key, index: 0)
            return
        }
        self.init(step: String(key[..<slash]), index: index)
    }

    package var key: String { "\(self.step)/\(self.index)" }
}

/// Says which call of a model a step serves. It is part of frames and of the API, and a stored format.
package struct CallLink: Codable, Hashable, Sendable {
    package var step: String
    package var index: Int
    /// The step is an approval or an inner step, as opposed to the one whose outcome is the call's result.
    package var isPart: Bool?

    package init(_ call: CallID, isPart: Bool = false) {
        self.step = call.step
        self.index = call.index
        self.isPart = isPart ? true : nil
    }

    package var id: CallID { CallID(step: self.step, index: self.index) }

    private enum CodingKeys: String, CodingKey {
        case step, index
        case isPart = "part"
    }
}

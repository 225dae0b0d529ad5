internal import MeshAPI

/// What one JSON object of a response adds to the reply.
struct ReplyDelta {
    /// A tool call, or a piece of one.
    struct Call {
        var index: Int?
        var id: String
        var name: String
        var arguments: String
        /// Holds Gemini's thought signature.
        var extra: JSONValue?
        var isWhole: Bool

        init(_ json: JSONValue, isWhole: Bool) {
            self.index = json["index"]?.integer
            self.id = json["id"]?.string ?? ""
            self.name = json["function"]?["name"]?.string ?? ""
            // Ollama and older versions of TGI send an object.
            self.arguments = json["function"]?["arguments"].flatMap { $0 == .null ? nil : $0.text } ?? ""
            self.extra = json["extra_content"]?.object.map(JSONValue.object)
            self.isWhole = isWhole
        }
    }

    /// One of `Reasoning.parts`, or a piece of one.
    struct Part {
        /// Stands for the message's own text or call, so that they return in the model's order.
        enum Place: String { case text, call }

        /// Pieces with the same slot form one part. Nil for a whole part.
        var slot: String?
        var fields: [String: JSONValue]
        /// Fields whose pieces are concatenated.
        var texts: [String: String]
        /// The length of the text at this place.
        var textBytes = 0
        /// The server wants it back. A reply without such a part stores none.
        var isWanted: Bool

        init(slot: String? = nil, place: Place? = nil, fields: [String: JSONValue] = [:], texts: [String: String] = [:])
        {
            self.slot = slot
            self.fields = fields
            self.texts = texts
            self.isWanted = place == nil
            self.fields["place"] = place.map { .string($0.rawValue) }
        }

        var json: JSONValue {
            var members = self.fields.merging(self.texts.mapValues(JSONValue.string)) { _, text in text }
            if self.textBytes > 0 { members["bytes"] = .integer(self.textBytes) }
            return .object(members)
        }
    }

    /// Why the answer has ended. Usage may still follow.
    enum Ending: Equatable, Sendable {
        case complete, tokenLimit, filtered
        case brokeOff(reason: String)

        init?(reason: String?) {
            guard let reason, case let name = reason.lowercased(), !["", "null"].contains(name) else { return nil }
            // Gemini adds details: `content_filter: SAFETY`.
            let word = String(name.prefix { $0 != ":" })
            self = Wording.endings.first { $0.reasons.contains(word) }?.ending ?? .brokeOff(reason: reason)
        }
    }

    var text = ""
    /// For readers. What goes back to the model is in `parts`.
    var reasoning = ""
    var calls: [Call] = []
    var parts: [Part] = []
    /// Running totals.
    var usage = Usage()
    var ending: Ending?
    var error: JSONValue?
    /// It is a chat completion with Ollama's fingerprint.
    var isFromOllama = false
}

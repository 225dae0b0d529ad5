internal import MeshAPI
internal import MeshGateway

/// The stream of a response.
///
/// A resumed stream is built anew from the run, whose chunks may then be cut differently. So in a background response
/// the `sequence_number` of a delta is the length of the text so far, times `stride`, plus a checksum of that text.
struct ResponseEvents {
    private static let stride = 4_096
    private static let checksumModulus = 4_093

    private let response: AgentResponse
    /// The number of the last event that the client has.
    private let after: Int
    private var number = -1
    private var bytes = 0
    private var checksum = 0
    private var pending = ""

    init(_ response: AgentResponse, after: Int = -1) { (self.response, self.after) = (response, after) }

    private var textPlace: JSONObject {
        ["item_id": .string("msg_" + self.response.suffix), "output_index": 0, "content_index": 0]
    }

    mutating func write(to stream: inout EventStream, owns: Bool) async throws {
        let response = self.response
        let first = response.settings.isBackground ? "queued" : "in_progress"
        self.add("response.created", ["response": .object(response.json(status: first))])
        self.add("response.in_progress", ["response": .object(response.json(status: "in_progress"))])
        do {
            let outcome = try await response.outcome(owns: owns) { text in
                try self.add(text: text)
                try await self.flush(to: &stream)
            }
            try self.end(with: outcome)
        } catch {
            self.number = max(self.number, self.after)
            self.pending += Self.failure(error, number: self.number + 1)
        }
        try await self.flush(to: &stream)
    }

    /// OpenAI's Python client raises only for an event that has the member `error`.
    static func failure(_ error: any Error, number: Int) -> String {
        let details = HTTPFailure(unexpected: error).openAIBody["error"] ?? [:]
        let own: JSONObject = ["type": "error", "sequence_number": .integer(number), "error": details]
        return "event: error\ndata: \(JSONValue.object(own.merging(details.object ?? [:]) { own, _ in own }).json)\n\n"
    }

    private mutating func flush(to stream: inout EventStream) async throws {
        guard case let events = self.pending, !events.isEmpty else { return }
        self.pending = ""
        try await stream.write(events)
    }

    private mutating func add(_ type: String, _ members: JSONObject) {
        self.number += 1
        guard self.number > self.after else { return }
        let event = members.merging(["type": .string(type), "sequence_number": .integer(self.number)]) { $1 }
        self.pending += "event: \(type)\ndata: \(JSONValue.object(event).json)\n\n"
    }

    private mutating func beginMessage() {
        self.add(
            "response.output_item.added", ["output_index": 0, "item": self.response.message([], status: "in_progress")])
        self.add("response.content_part.added", self.textPlace.merging(["part": AgentResponse.textPart("")]) { $1 })
    }

    private mutating func add(text: String) throws(HTTPFailure) {
        guard !text.isEmpty else { return }
        if self.bytes == 0 { self.beginMessage() }
        let (known, knownChecksum) = self.after.quotientAndRemainder(dividingBy: Self.stride)
        let unseen = text.utf8.dropFirst(max(0, known - self.bytes))
        for byte in text.utf8 {
            self.bytes += 1
            self.checksum = (self.checksum * 257 + Int(byte)) % Self.checksumModulus
            guard self.bytes != known || self.checksum == knownChecksum else {
                throw .streamReset(run: self.response.part.run)
            }
        }
        if self.response.settings.isBackground { self.number = self.bytes * Self.stride + self.checksum - 1 }
        let delta: JSONObject = ["delta": .string(String(decoding: unseen, as: UTF8.self)), "logprobs": []]
        self.add("response.output_text.delta", self.textPlace.merging(delta) { $1 })
    }

    private mutating func end(with outcome: AgentResponse.Outcome) throws(HTTPFailure) {
        if let failure = outcome.failure, outcome.status == "cancelled" { throw failure }
        // The client has had more text than the run has kept.
        guard outcome.failure != nil || self.after / Self.stride <= self.bytes + 1 else {
            throw .streamReset(run: self.response.part.run)
        }
        if outcome.hasMessage, self.bytes == 0 { self.beginMessage() }
        if self.response.settings.isBackground { self.number = (self.bytes + 1) * Self.stride - 1 }
        if outcome.failure != nil { self.number = max(self.number, self.after) }
        for (index, item) in self.response.items(of: outcome).enumerated() {
            if var opening = item.object, let arguments = item["arguments"] {
                let place: JSONObject = ["item_id": item["id"] ?? "", "output_index": .integer(index)]
                opening["arguments"] = ""
                opening["status"] = "in_progress"
                self.add("response.output_item.added", ["output_index": .integer(index), "item": .object(opening)])
                self.add("response.function_call_arguments.delta", place.merging(["delta": arguments]) { $1 })
                self.add(
                    "response.function_call_arguments.done",
                    place.merging(["arguments": arguments, "name": item["name"] ?? ""]) { $1 })
            } else {
                let part = AgentResponse.textPart(outcome.text)
                self.add(
                    "response.output_text.done",
                    self.textPlace.merging(["text": .string(outcome.text), "logprobs": []]) { $1 })
                self.add("response.content_part.done", self.textPlace.merging(["part": part]) { $1 })
            }
            self.add("response.output_item.done", ["output_index": .integer(index), "item": item])
        }
        self.add("response." + outcome.status, ["response": self.response.json(outcome)])
    }
}

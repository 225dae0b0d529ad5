internal import MeshAPI
internal import MeshGateway

/// The stream of a response.
///
/// A resumed stream is built anew from the run, whose chunks may then be cut differently. So in a background response
/// the `sequence_number` of a delta is the length of the text so far, times `stride`, plus a checksum of that text.
struct ResponseEvents {
    private static let stride = 4_096
    private static let checksumModulus = 4_093
    /// The least time between an event and one that only shows that the response is alive.
    private static let heartbeatMin = Duration.seconds(4)

    private let response: AgentResponse
    /// The number of the last event that the client has.
    private let after: Int
    private var number = -1
    private var bytes = 0
    private var checksum = 0
    private var pending = ""
    private var written = ContinuousClock.now
    /// What the client has got so far.
    private var reasoning: ResponseReasoning?
    private var text = ""

    init(_ response: AgentResponse, after: Int = -1) { (self.response, self.after) = (response, after) }

    private var messageIndex: JSONValue { self.reasoning == nil ? 0 : 1 }

    private var textPlace: JSONObject {
        ["item_id": .string("msg_" + self.response.suffix), "output_index": self.messageIndex, "content_index": 0]
    }

    mutating func write(to stream: inout EventStream, owns: Bool) async throws {
        let response = self.response
        let first = response.settings.isBackground ? "queued" : "in_progress"
        self.add("response.created", ["response": .object(response.json(status: first))])
        self.add("response.in_progress", ["response": .object(response.json(status: "in_progress"))])
        do {
            let outcome = try await response.outcome(owns: owns) { piece in
                switch piece {
                case .text(let text): try self.add(text: text)
                case .reasoning(let text): self.add(reasoning: text)
                case .silence: self.addHeartbeat()
                }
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
        self.written = .now
        try await stream.write(events)
    }

    private mutating func add(_ type: String, _ members: JSONObject) {
        self.number += 1
        guard self.number > self.after else { return }
        let event = members.merging(["type": .string(type), "sequence_number": .integer(self.number)]) { $1 }
        self.pending += "event: \(type)\ndata: \(JSONValue.object(event).json)\n\n"
    }

    /// Some clients replace their copy of the response with this one, so it has the output so far. A background
    /// stream has no number for it, and can be resumed instead.
    private mutating func addHeartbeat() {
        guard !self.response.settings.isBackground, ContinuousClock.now - self.written >= Self.heartbeatMin else {
            return
        }
        var output = self.reasoning.map { [$0.item(status: self.bytes == 0 ? "in_progress" : "completed")] } ?? []
        if self.bytes > 0 {
            output.append(self.response.message([AgentResponse.textPart(self.text)], status: "in_progress"))
        }
        var json = self.response.json(status: "in_progress")
        json["output"] = .array(output)
        self.add("response.in_progress", ["response": .object(json)])
    }

    private mutating func add(reasoning text: String) {
        if self.reasoning == nil {
            self.reasoning = self.response.emptyReasoning
            for event in self.reasoning?.opening ?? [] { self.add(event.type, event.members) }
        }
        self.reasoning?.text += text
        if let event = self.reasoning?.delta(text) { self.add(event.type, event.members) }
    }

    private mutating func endReasoning() {
        for event in self.reasoning?.closing ?? [] { self.add(event.type, event.members) }
    }

    private mutating func beginMessage() {
        let item = self.response.message([], status: "in_progress")
        self.add("response.output_item.added", ["output_index": self.messageIndex, "item": item])
        self.add("response.content_part.added", self.textPlace.merging(["part": AgentResponse.textPart("")]) { $1 })
    }

    private mutating func add(text: String) throws(HTTPFailure) {
        guard !text.isEmpty else { return }
        if self.bytes == 0 {
            self.endReasoning()
            self.beginMessage()
        }
        self.text += text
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
        if self.bytes == 0 { self.endReasoning() }
        if outcome.hasMessage, self.bytes == 0 { self.beginMessage() }
        if self.response.settings.isBackground { self.number = (self.bytes + 1) * Self.stride - 1 }
        if outcome.failure != nil { self.number = max(self.number, self.after) }
        for (index, item) in self.response.items(of: outcome).enumerated() where item["type"] != "reasoning" {
            if item["type"] != "message" {
                self.begin(call: item, at: index)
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

    /// The events of a call before its item is done. Functions and custom tools get their text as one delta.
    private mutating func begin(call item: JSONValue, at index: Int) {
        let isFunction = item["type"]?.string == ClientTool.Kind.function.callType
        let member = isFunction ? "arguments" : "input"
        var opening = item.object ?? [:]
        opening["status"] = "in_progress"
        if item[member] != nil { opening[member] = "" }
        self.add("response.output_item.added", ["output_index": .integer(index), "item": .object(opening)])
        guard let text = item[member] else { return }
        let event = isFunction ? "response.function_call_arguments" : "response.custom_tool_call_input"
        var members: JSONObject = ["item_id": item["id"] ?? "", "output_index": .integer(index)]
        self.add(event + ".delta", members.merging(["delta": text]) { $1 })
        members[member] = text
        if isFunction { members["name"] = item["name"] }
        self.add(event + ".done", members)
    }
}

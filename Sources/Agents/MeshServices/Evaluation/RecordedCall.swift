package import MeshAPI
internal import MeshRuns

/// Something that a run got from outside: an entry of a case's `recorded`, or a step that is compared with one.
package struct RecordedCall: Sendable {
    /// Each is also the field that holds the entry's name.
    package enum Kind: String, CaseIterable, Sendable {
        /// A tool, a worker's step, or a child that a worker executes.
        case tool
        /// Its name is the prompt.
        case question
        case signal
        /// The time, a random value, or a sleep that has ended.
        case builtin
    }

    package var kind: Kind
    package var name: String
    /// What the model calls the tool, if the step has the name of an agent.
    package var alias: String?
    /// Nil if they are not known.
    package var arguments: JSONValue?
    /// The digest of the arguments, as the journal has it.
    package var digest: String?
    package var result: JSONValue?
    /// In place of `result`: a worker's result that is not plain JSON, in the form of its SDK.
    package var encoded: JSONValue?
    /// What a worker's step has changed in its arguments, in the form of its SDK.
    package var changes: JSONValue?
    package var error: AgentError?
    /// The keys of the steps that lead to it. Nil in an entry that a person has written.
    package var step: String?

    /// The digest of `arguments` in a step of the daemon.
    private var plainDigest: String? {
        StepIdentity(key: "", kind: .tool, name: self.name, input: self.arguments).inputDigest
    }

    func isNamed(_ name: String) -> Bool { self.name == name || self.alias == name }

    /// True also if the arguments of either are not known.
    func hasArguments(of other: RecordedCall) -> Bool {
        if let own = self.arguments, own == other.arguments { return true }
        // A worker's digest has a second part for values that unchanged code need not repeat.
        if let own = self.digest, let theirs = other.digest {
            if [own, theirs].contains(WorkerFrame.anyDigest) { return true }
            return own.prefix { $0 != "." } == theirs.prefix { $0 != "." }
        }
        return self.arguments == nil || other.arguments == nil
    }

    /// The digest is left out if the arguments say the same, so that they can be edited.
    package var json: JSONValue {
        var fields: JSONObject = [self.kind.rawValue: .string(self.name)]
        fields["arguments"] = self.arguments
        fields["result"] = self.result
        fields["encoded"] = self.encoded
        fields["changes"] = self.changes
        fields["error"] = self.error.map { JSONValue(encoding: $0) }
        fields["digest"] = self.digest == self.plainDigest ? nil : self.digest.map(JSONValue.string)
        fields["step"] = self.step.map(JSONValue.string)
        return .object(fields)
    }
}

extension RecordedCall {
    init(_ json: JSONValue, at path: [String]) throws(CaseMistake) {
        let names = Kind.allCases.map(\.rawValue)
        let known = names + ["arguments", "result", "encoded", "changes", "error", "digest", "step"]
        let fields = try CaseFields(json, at: path, known: known)
        let kinds = Kind.allCases.filter { json[$0.rawValue] != nil }
        guard kinds.count == 1, let kind = kinds.first else {
            throw CaseMistake(
                "an entry of 'recorded' needs exactly one of \(names.joined(separator: ", "))", at: path,
                hint: #"such as {"tool": "order_status", "arguments": {"id": 7}, "result": "shipped"}"#)
        }
        self.init(kind: kind, name: try fields.text(kind.rawValue) ?? "")
        self.arguments = json["arguments"]
        self.result = json["result"]
        self.encoded = json["encoded"]
        (self.digest, self.step) = (try fields.text("digest"), try fields.text("step"))
        self.changes = json["changes"]
        guard let error = fields["error"] else { return }
        guard let message = error.string ?? error["message"]?.string else {
            throw CaseMistake("'error' is a text, or an object with 'code' and 'message'", at: path + ["error"])
        }
        self.error = AgentError(
            error["code"]?.string ?? AgentError.Code.toolFailed.rawValue, message, hint: error["hint"]?.string ?? "",
            details: error["details"])
    }
}

/// A case's recorded calls, and which of them have been used.
struct Recording: Sendable {
    let calls: [RecordedCall]
    private var unused: [Int]
    /// A step that is asked for again gets the same entry.
    private var taken: [String: Int] = [:]

    init(_ calls: [RecordedCall]) { (self.calls, self.unused) = (calls, Array(calls.indices)) }

    var rest: [RecordedCall] { self.unused.map { self.calls[$0] } }

    func entry(takenAt step: String) -> RecordedCall? { self.taken[step].map { self.calls[$0] } }

    /// An unused entry that `fits`: the one at the call's own step, or else the first.
    mutating func take(for call: RecordedCall, where fits: (RecordedCall) -> Bool) -> RecordedCall? {
        if let index = self.taken[call.step ?? ""] { return self.calls[index] }
        let fitting = self.unused.filter { self.calls[$0].kind == call.kind && fits(self.calls[$0]) }
        guard let index = fitting.first(where: { self.calls[$0].step == call.step }) ?? fitting.first else {
            return nil
        }
        self.unused.removeAll { $0 == index }
        self.taken[call.step ?? ""] = index
        return self.calls[index]
    }

    mutating func takeSame(as call: RecordedCall) -> RecordedCall? {
        self.take(for: call) { call.isNamed($0.name) && $0.hasArguments(of: call) }
    }

    /// The last entry with the call's arguments, used or not.
    func repeated(by call: RecordedCall) -> RecordedCall? {
        self.calls.last { $0.kind == call.kind && call.isNamed($0.name) && $0.hasArguments(of: call) }
    }
}

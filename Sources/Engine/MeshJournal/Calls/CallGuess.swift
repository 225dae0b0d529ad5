package import MeshRuns

/// Finds the call that a step serves, if the step has no `CallLink`.
///
/// It follows the keys that the daemon and the SDKs gave such steps. A step that fits none of them gets no call, so the
/// outcome of a call of a worker's tool is then unknown.
struct CallGuess: Sendable {
    private struct Expected {
        var call: CallID
        /// A hash of the call's name and arguments.
        var request: Int
    }

    /// The calls of workers' chats, by the keys that the SDKs give their steps.
    private var byKey: [String: Expected] = [:]
    /// For other SDKs: the calls by the hash of their names and arguments. Nil if one reply has that call twice.
    private var byRequest: [Int: CallID?] = [:]
    /// For Python, the number from which to search for a free key of each name. For TypeScript, the number of the first
    /// call after each model's step.
    private var numbers: [String: Int] = [:]

    /// Takes a model's step that has just ended.
    mutating func note(_ answer: RunHistory.Step, among steps: [String: RunHistory.Step]) {
        guard let reply = answer.reply else { return }
        let model = answer.start.key
        let calls = (reply.calls ?? []).enumerated().filter {
            reply.recall != true || $1.name != ToolDescription.recall.name
        }
        let names = calls.map(\.element.name)
        let keys =
            self.typeScriptKeys(of: names, after: model) ?? self.pythonKeys(of: names, after: model, among: steps)
        var requests = Set<Int>()
        for (key, (index, call)) in zip(keys, calls) {
            let id = CallID(step: model, index: index)
            let request = [call.name, call.arguments].hashValue
            self.byKey[key] = Expected(call: id, request: request)
            self.byRequest.updateValue(requests.insert(request).inserted ? id : nil, forKey: request)
        }
    }

    func link(of start: StepStart, in history: RunHistory) -> CallLink? {
        let keys = [start.key] + StepKey.outerKeys(of: start.key).reversed()
        for key in keys {
            let isPart = key != start.key
            if let call = Self.callInDaemon(at: key, in: history) { return CallLink(call, isPart: isPart) }
            guard let expected = self.byKey[key], Self.fits(isPart ? history.steps[key]?.start : start, expected)
            else { continue }
            return CallLink(expected.call, isPart: isPart)
        }
        if let request = Self.request(of: start), case let call?? = self.byRequest[request] { return CallLink(call) }
        let outer = keys.dropFirst().compactMap { history.steps[$0]?.start.call }
        return outer.first.map { CallLink($0.id, isPart: true) }
    }

    /// The daemon numbers the calls below the model's step.
    private static func callInDaemon(at key: String, in history: RunHistory) -> CallID? {
        let call = CallID(key: key)
        if call.step == key {
            return key.hasPrefix("handoff#") && !history.isWorkers && !key.contains("/") ? call : nil
        }
        guard let answer = history.steps[call.step]?.start, answer.kind == .model, answer.node == nil else {
            return nil
        }
        return call
    }

    /// A step that is not in the journal yet may fit.
    private static func fits(_ start: StepStart?, _ expected: Expected) -> Bool {
        guard let start else { return true }
        return [.tool, .agent, .refused].contains(start.kind)
            && Self.request(of: start) ?? expected.request == expected.request
    }

    private static func request(of start: StepStart) -> Int? {
        guard let name = start.purpose?.name, let arguments = start.purpose?.arguments else { return nil }
        return [name, arguments].hashValue
    }

    /// TypeScript numbers all calls of a chat. Nil for the step of another SDK.
    private mutating func typeScriptKeys(of names: [String], after model: String) -> [String]? {
        guard let mark = model.ranges(of: ".model#").last, let round = Int32(model[mark.upperBound...]) else {
            return nil
        }
        let chat = model[..<mark.lowerBound]
        let first = self.numbers[model] ?? 0
        self.numbers["\(chat).model#\(Int(round) + 1)"] = first + names.count
        return names.enumerated().map { "\(chat).tool.\($1)#\(first + $0)" }
    }

    /// Python numbers the steps of each name beside the model's step, and counts the function's own steps too.
    private mutating func pythonKeys(of names: [String], after model: String, among steps: [String: RunHistory.Step])
        -> [String]
    {
        var next: [String: Int] = [:]
        return names.map { name in
            let stem = String(StepKey.branch(of: model)) + name + "#"
            var number = next[stem] ?? self.numbers[stem] ?? 0
            while next[stem] == nil, Self.isTaken("\(stem)\(number)", before: model, among: steps) { number += 1 }
            if next[stem] == nil { self.numbers[stem] = number }
            next[stem] = number + 1
            return "\(stem)\(number)"
        }
    }

    /// A retry that asks the model again may have spare copies of the calls of its earlier answer.
    private static func isTaken(_ key: String, before model: String, among steps: [String: RunHistory.Step]) -> Bool {
        guard let step = steps[key] ?? steps[key + StepKey.approvalSuffix] else { return false }
        return !step.isSpare || step.start.call.map { $0.step != model } == true
    }
}

extension RunHistory {
    /// The model's call that the step names, or else the one that its key suggests.
    package func call(servedBy start: StepStart) -> CallLink? { start.call ?? self.guess.link(of: start, in: self) }
}

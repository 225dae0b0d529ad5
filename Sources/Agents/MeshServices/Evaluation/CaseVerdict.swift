package import MeshAPI
internal import MeshRuns

/// The output of a case's run.
package struct CaseVerdict: Codable, Sendable {
    /// A call that differs from the case's recording.
    package struct Difference: Codable, Sendable {
        package enum Kind: String, Codable, Sendable { case changed, added, missing }

        package var kind: Kind
        package var tool: String
        /// The arguments, if they are known.
        package var recorded: JSONValue?
        package var actual: JSONValue?
        /// Where the call is, unless it is missing.
        package var run: String?
        package var step: String?
        package var message = ""

        private enum CodingKeys: String, CodingKey { case kind, tool, recorded, actual, run, step, message }
    }

    package var passed = false
    /// Why it has not passed.
    package var failures: [String] = []
    package var differences: [Difference] = []
    /// These are of the agent's run.
    package var run: String?
    package var output: JSONValue?
    package var version: String?
    package var tools: [String] = []

    package init(failure: String? = nil) { self.failures = failure.map { [$0] } ?? [] }

    private enum CodingKeys: String, CodingKey { case passed, failures, differences, run, output, version, tools }
}

extension Recording {
    /// An entry that a person has written may be used any number of times.
    func differences(from calls: RunCalls, except liveTools: [String]) -> [CaseVerdict.Difference] {
        func counts(_ call: RecordedCall) -> Bool { call.kind == .tool && !liveTools.contains(where: call.isNamed) }
        var recording = self
        let others = calls.entries.filter { entry in
            guard counts(entry.call), recording.takeSame(as: entry.call) == nil else { return false }
            return entry.hasEnded && recording.repeated(by: entry.call).map { $0.step != nil } ?? true
        }
        let differences = others.map { entry in
            let call = entry.call
            let old = recording.take(for: entry.call) { entry.call.isNamed($0.name) }
            let actual = calls.isConcealed ? nil : call.arguments
            let now = actual.map { " with \(Expectations.quoted($0))" }
            let before = old?.arguments.map { " instead of \(Expectations.quoted($0))" } ?? ""
            let again = recording.repeated(by: call) == nil ? ", which was not recorded" : " more often than recorded"
            return CaseVerdict.Difference(
                kind: old == nil ? .added : .changed, tool: call.name, recorded: old?.arguments, actual: actual,
                run: entry.run, step: entry.key,
                message: "\(call.name) was called"
                    + (old == nil ? (now ?? "") + again : (now ?? " with other arguments") + before))
        }
        return differences
            + recording.rest.filter { counts($0) && $0.step != nil && $0.error != .canceled }.map { old in
                let arguments = old.arguments.map { " with \(Expectations.quoted($0))" } ?? ""
                return CaseVerdict.Difference(
                    kind: .missing, tool: old.name, recorded: old.arguments,
                    message: "the recorded call of \(old.name)\(arguments) was not made")
            }
    }
}

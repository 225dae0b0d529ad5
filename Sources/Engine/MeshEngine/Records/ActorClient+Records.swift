package import MeshAPI
package import MeshJournal
internal import MeshRunActors
internal import MeshStore

extension ActorClient {
    /// Nil if there is no such run. It reads only the start of the journal.
    package func start(ofRun id: String) async throws -> (record: RunRecord, input: JSONValue)? {
        let (record, lines) = try await self.call(
            SystemPath.run(id), RunActor.Command.read(from: 0), as: RunRecord?.self)
        guard let record, let first = lines.first,
            case .accepted(let input, _, _) = try await self.loadingLargeValues(of: JSON.decode(from: first), .all)
        else { return nil }
        return (record, input.value)
    }

    /// Nil if there is no such run. It reads only the start of the journal.
    package func variables(ofRun id: String) async throws -> JSONValue? {
        let (_, lines) = try await self.call(SystemPath.run(id), RunActor.Command.read(from: 0), as: RunRecord?.self)
        guard let first = lines.first,
            case .accepted(_, let variables, _) = try await self.loadingLargeValues(of: JSON.decode(from: first), .all)
        else { return nil }
        return variables?.value ?? [:]
    }

    /// The steps that a retry copies, with records that need neither the other steps nor the children.
    package func completingRecords(of steps: [RunHistory.Step], in history: RunHistory) async throws -> [RunHistory
        .Step]
    {
        var steps = steps
        var pool = RequestPool()
        let source = RequestPool(history.steps.values.lazy.compactMap { $0.end?.decodedRecord })
        for (index, step) in steps.enumerated() where step.end != nil && step.start.isUnrecorded != true {
            var record = step.end?.decodedRecord ?? StepRecord()
            if case let packed = [record.arguments, record.request].compactMap(\.self), !packed.isEmpty {
                record.additions = packed.flatMap { pool.add($0, from: source) }
            } else if let child = step.start.child, let start = try await self.start(ofRun: child) {
                record.input = history.record.redactor.redact(start.input)
            } else {
                continue
            }
            steps[index].end?.record = RawJSON(encoding: record)
        }
        if !steps.isEmpty, steps.allSatisfy({ $0.start.guardrails == nil }) {
            steps[0].start.guardrails = history.orderedSteps.lazy.compactMap(\.start.guardrails).first
        }
        return steps
    }
}

internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshKnowledge
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServing
internal import Synchronization

/// Finds settings that cannot take effect. A new definition with one is refused, and `status` names a stored one.
final class DefinitionFaults: Sendable {
    private struct Fault: Sendable {
        var key: String
        var error: DocumentError
    }

    private struct Known: Sendable {
        var definitions: [ActorDefinition] = []
        var faults: [Fault] = []
    }

    private static let warningsMax = 10

    /// `status` is asked often, and definitions change seldom.
    private let known = Mutex(Known())
    private let directoryFailure = Mutex<Warning?>(nil)

    /// Not empty while the directory of `--definitions` is not in force.
    var directoryWarnings: [Warning] { self.directoryFailure.withLock { $0 }.map { [$0] } ?? [] }

    /// Notes the latest result of applying that directory. An error may quote a file, so only the file's name is kept.
    func note(_ error: MeshError?, ofDirectory directory: String) {
        let warning = error.map { error -> Warning in
            let place = String(error.message.prefix { $0 != ":" })
            let isNamed = DefinitionDirectory.extensions.contains { place.hasSuffix($0) }
            let cause = isNamed || ActorDefinition.isPrefixedKey(place) ? " because of \(place)" : ""
            return Warning(
                "the definitions in \(directory) are not applied\(cause), and the previous ones stay",
                fix: "the node's log has the error", isGrave: true)
        }
        self.directoryFailure.withLock { $0 = warning }
    }

    /// Throws the first fault.
    static func refuse(_ definitions: [ActorDefinition], beside applied: [ActorDefinition]) throws(MeshError) {
        guard let fault = Self.faults(of: definitions, beside: applied).first else { return }
        throw MeshError(.invalidArgument, "\(fault.key): \(fault.error.message)", hint: fault.error.hint)
    }

    /// The mesh's definitions of the kinds that can have faults.
    static func stored(in runtime: Runtime) -> [ActorDefinition] {
        let kinds = [AgentDefinitions.kind, FlowSpec.kind, FlowSpec.workflowKind, RAGSpec.kind, ScheduleSpec.kind]
        return (kinds + ServingDefinitions.kinds).flatMap { runtime.definitions(ofKind: $0) }
    }

    /// About the stored definitions. They quote the definitions only if `isDetailed`.
    func warnings(in runtime: Runtime, isDetailed: Bool) -> [Warning] {
        let definitions = Self.stored(in: runtime)
        var known = self.known.withLock { $0 }
        if known.definitions != definitions {
            let fresh = Known(definitions: definitions, faults: Self.faults(of: definitions, beside: []))
            self.known.withLock { $0 = fresh }
            known = fresh
        }
        return known.faults.prefix(Self.warningsMax).map { fault -> Warning in
            guard isDetailed else {
                return Warning("\(fault.key) has a setting that cannot take effect", fix: "'meshnode status' names it")
            }
            return Warning("in \(fault.key), \(fault.error.message)", fix: fault.error.hint)
        }
    }

    /// The first fault of each definition that has one.
    private static func faults(of definitions: [ActorDefinition], beside applied: [ActorDefinition]) -> [Fault] {
        let ofAgents = AgentDefinitions.faults(of: definitions, beside: applied)
        return zip(definitions, ofAgents).compactMap { definition, errors -> Fault? in
            var errors = errors
            if ServingDefinitions.kinds.contains(definition.kind), let json = definition.json {
                errors += ServingDefinitions.faults(in: Document(json))
            }
            return errors.first.map { Fault(key: definition.name, error: $0) }
        }
    }
}

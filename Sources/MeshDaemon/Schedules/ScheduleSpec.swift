internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRuns
internal import MeshRuntime
internal import MeshServices

/// A definition of `kind: Schedule`. It is stored as the plan that its actor gets.
package struct ScheduleSpec: Decodable {
    package static let kind = "Schedule"
    /// Schedules have their own set of names in the table of definitions.
    static let keyPrefix = "schedule/"
    private static let planBytesMax = 64 << 10
    private static let durations: ClosedRange<Duration> = .seconds(1) ... .seconds(366 * 86_400)

    private let name: String
    private let timezone: (name: String, place: Document.Place?)?
    /// The fields that a plan has in milliseconds, and under another name.
    private var durations: [(field: String, member: String, value: Duration?)]

    package init(from decoder: any Decoder) throws {
        let top = try FieldReader(decoder)
        _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1"])
        _ = try top.requiredChoice("kind", among: [Self.kind])
        self.name = try top.requiredSection("metadata").agentName("name")
        let spec = try top.requiredSection("spec")
        guard try spec.has("agent") != spec.has("to") else { throw top.error("spec", "needs either agent or to") }
        guard try spec.has("cron") != spec.has("every") else { throw top.error("spec", "needs either cron or every") }
        if let cron = try spec.optional("cron", as: String.self) {
            do { _ = try Cron(parsing: cron) } catch { throw spec.error("cron", "is invalid: \(error)") }
        }
        self.timezone = try spec.optional("timezone", as: String.self).map { ($0, spec.place(of: "timezone")) }
        self.durations = try ["every", "catch_up"].map { ($0, $0 + "_ms", try spec.duration($0, in: Self.durations)) }
        if let path = try spec.optional("to", as: String.self) {
            do { _ = try ActorPath(path) } catch { throw spec.error("to", "is \(error)") }
            _ = try spec.optional("body", as: JSONValue.self)
            let ttl = try spec.duration("ttl", in: .milliseconds(1)...Self.durations.upperBound)
            self.durations.append(("ttl", "expires_ms", ttl))
        } else {
            _ = try ScheduledRun(spec)
            _ = try spec.choice("overlap", among: ScheduleStart.Overlap.allCases.map(\.rawValue))
        }
    }

    /// - Parameter zones: nil where the definition is only read, since a client may lack the nodes' zone data.
    static func reader(zones: TimeZones?) -> DefinitionReader.KindReader {
        { part throws(DocumentError) in
            let (spec, json) = try part.document.compile(ScheduleSpec.self)
            if let zone = spec.timezone {
                do throws(MeshError) { try zones?.check(zone.name) } catch {
                    throw DocumentError("spec.timezone: \(error.message)", at: zone.place, hint: error.hint)
                }
            }
            var members = json["spec"]?.object?.filter { $0.value != .null } ?? [:]
            for (field, member, value) in spec.durations {
                members[field] = nil
                members[member] = value.map { .integer(Int(($0 / .milliseconds(1)).rounded())) }
            }
            let key = Self.keyPrefix + spec.name
            let plan = JSON.encode(JSONValue.object(members))
            guard plan.count <= Self.planBytesMax else {
                throw DocumentError("spec has more than \(Self.planBytesMax) bytes as JSON", at: part.document.place)
            }
            guard let path = try? PathPattern("/meshnode/" + key) else { preconditionFailure("not a name: \(key)") }
            return ActorDefinition(
                name: key, path: path, handler: .named(kind: Self.kind, spec: plan), source: part.text)
        }
    }

    /// Nil for a definition of another kind.
    static func plan(of definition: ActorDefinition) -> JSONValue? {
        guard case .named(self.kind, let plan) = definition.handler else { return nil }
        return try? JSON.decode(JSONValue.self, from: plan)
    }
}

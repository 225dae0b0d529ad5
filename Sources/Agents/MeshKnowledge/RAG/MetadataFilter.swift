public import MeshAPI
public import MeshCore
package import MeshDocuments
internal import MeshEngine
internal import MeshJournal
package import MeshRuns

/// Limits a search to the documents whose metadata has certain values.
public struct MetadataFilter: Sendable {
    /// An external store is asked once for each combination of values.
    private static let combinationsMax = 32
    private static let hint = #"write one like {"customer": "acme", "year": [2025, 2026]}"#

    /// For each key, the values of which a document must have one.
    private var allowed: [String: [JSONValue]] = [:]

    public init() {}

    /// Takes an object of texts, whole numbers and booleans, or of lists of them. Nil and null match all.
    public init(_ json: JSONValue?) throws(MeshError) {
        guard let json, json != .null else { return }
        guard let members = json.object else {
            throw MeshError(.invalidArgument, "a filter is an object", hint: Self.hint)
        }
        var combinations = 1
        for (key, value) in members {
            guard key.isIdentifier(bytesMax: 64, punctuation: "_-"), !key.hasPrefix("meshnode_"),
                !["chunk", "content"].contains(key)
            else {
                throw MeshError(
                    .invalidArgument, "a filter cannot have the key '\(key.prefix(64))'",
                    hint: "name 'source', or metadata whose key has only letters, digits, '_' and '-'")
            }
            let values = (value.array ?? [value]).map { $0.integer.map(JSONValue.integer) ?? $0 }
            guard values.allSatisfy({ $0.string != nil || $0.integer != nil || $0.bool != nil }) else {
                throw MeshError(
                    .invalidArgument,
                    "the filter's '\(key)' is not a text, a whole number, a boolean or a list of them",
                    hint: Self.hint)
            }
            combinations *= max(1, values.count)
            guard combinations <= Self.combinationsMax, members.count <= Self.combinationsMax else {
                throw MeshError(
                    .invalidArgument, "a filter has at most \(Self.combinationsMax) keys and combinations of values")
            }
            self.allowed[key] = values
        }
    }

    package var isEmpty: Bool { self.allowed.isEmpty }
    package var json: JSONValue { .object(self.allowed.mapValues { $0.count == 1 ? $0[0] : .array($0) }) }

    /// A passage must match one of them. There are none if a key allows no value.
    var alternatives: [PassageFilter] {
        self.allowed.reduce([PassageFilter()]) { filters, member in
            Set(member.value).flatMap { value in
                filters.map { PassageFilter(metadata: $0.metadata.merging([member.key: value]) { $1 }) }
            }
        }
    }

    /// What both allow.
    package func narrowed(by other: MetadataFilter) -> MetadataFilter {
        var filter = self
        filter.allowed.merge(other.allowed) { $0.filter($1.contains) }
        return filter
    }

    /// The values for a document that an agent adds, so that it stays within the filter. `chosen` decides among several.
    package func values(choosing chosen: [String: JSONValue]) throws(AgentError) -> [String: JSONValue] {
        var values: [String: JSONValue] = [:]
        for (key, allowed) in self.allowed {
            guard let value = allowed.first(where: { allowed.count == 1 || $0 == chosen[key] }) else {
                throw AgentError(
                    .invalidArguments, "the document's metadata needs a '\(key)' that the filter allows",
                    hint: "it allows \(JSONValue.array(allowed).json.prefix(256))")
            }
            values[key] = value
        }
        return values
    }
}

/// A filter in a definition. Its texts are templates that see the run's `context`, `user` and `session_id`.
package struct FilterTemplate: Sendable {
    private let given: JSONValue

    package init?(in fields: FieldReader?) throws {
        guard let fields else { return nil }
        guard let given = try fields.optional("filter", as: JSONValue.self), given != [:] else {
            // Its only line may have become a comment.
            guard fields.lists("filter"), !fields.isLenient else { return nil }
            throw fields.error("filter", "is empty, so it would allow all documents", hint: "name a key, or remove it")
        }
        // A stored Astromesh file must still load. Its searches then fail, and never go unfiltered.
        do { try Self.check(given, in: fields) } catch let error as DocumentError where fields.isLenient {
            fields.warn("filter", "makes every search fail: \(error.message)")
        }
        self.given = given
    }

    private static func check(_ given: JSONValue, in fields: FieldReader) throws {
        do { _ = try MetadataFilter(given) } catch {
            throw fields.error("filter", "is invalid: \(error.message)", hint: error.hint)
        }
        for text in (given.object?.values ?? []).flatMap({ $0.array ?? [$0] }).compactMap(\.string) {
            do { _ = try Template(parsing: text) } catch {
                throw fields.error("filter", "has an invalid template: \(error.message)", hint: error.hint)
            }
        }
    }

    /// The input is left out, since the person who is kept from a document writes it.
    package static func variables(of run: RunContext) -> [String: JSONValue] {
        run.variables.merging(["user": .string(run.endUser?.name ?? ""), "session_id": .string(run.session ?? "")]) {
            $1
        }
    }

    package func filter(with variables: [String: JSONValue]) throws -> MetadataFilter {
        guard var members = self.given.object else { return try MetadataFilter(self.given) }
        for (key, value) in members {
            let rendered = try (value.array ?? [value]).map { value -> JSONValue in
                guard let source = value.string, source.contains("{") else { return value }
                let text = try Template(parsing: source).render(variables)
                guard !text.isEmpty else {
                    throw AgentError(
                        .invalidContext, "the filter's '\(key)' has no value in this run: \(source)",
                        hint:
                            "it sees 'user', 'session_id' and the names in the run's context; start the run with that one"
                    )
                }
                return .string(text)
            }
            members[key] = .array(rendered)
        }
        return try MetadataFilter(.object(members))
    }
}

internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshServices

/// The filters of a listing or a bulk command, from the query and from a JSON body.
struct RunQuery {
    static let filters = [
        "agent", "session", "status", "owner", "label", "version", "user", "since", "until", "stalled", "trial", "q",
        "parent", "namespace", "actor",
    ]

    private var values: [String: [String]]

    /// An empty parameter is no filter.
    init(listing request: RoutedRequest) { self.values = request.repeated.mapValues { $0.filter { !$0.isEmpty } } }

    /// An empty or a repeated filter is refused, since the command would reach other runs than were meant.
    init(bulk request: RoutedRequest, accepted: [String]) throws(MeshError) {
        self.values = request.repeated
        for (field, value) in try request.fields(accepted + ["labels"], example: #"{"agent": "support"}"#) {
            if field == "labels" {
                self.values["label", default: []] += try RunCall.labels(value).map { "\($0)=\($1)" }
            } else if value != .null {
                self.values[field, default: []] += (value.array ?? [value]).map(\.text)
            }
        }
        for (name, values) in self.values where values.contains("") || values.count > 1 && name != "label" {
            throw MeshError(.invalidArgument, "'\(name)' needs exactly one value that is not empty")
        }
    }

    subscript(name: String) -> String? { self.values[name]?.last }

    func flag(_ name: String) throws(MeshError) -> Bool? {
        guard let text = self[name] else { return nil }
        guard let flag = Bool(text) else { throw MeshError(.invalidArgument, "\(name) must be true or false") }
        return flag
    }

    func filter() throws -> RunFilter {
        let status = self["status"].flatMap(RunStatus.init)
        guard status != nil || self["status"] == nil else {
            throw MeshError(
                .invalidArgument, "status is one of \(RunStatus.allCases.map(\.rawValue).joined(separator: ", "))",
                hint: self["status"] == "stalled" ? "a stalled run is running; use stalled=true" : "")
        }
        var filter = RunFilter(agent: self["agent"], session: self["session"], status: status)
        filter.owner = self["owner"]
        filter.version = self["version"]
        filter.user = self["user"]
        filter.since = try self["since"].map { try UsageQuery.time($0, named: "since", now: wallClock()) }
        filter.until = try self["until"].map { try UsageQuery.time($0, named: "until", now: wallClock()) }
        (filter.isStalled, filter.isTrial) = (try self.flag("stalled"), try self.flag("trial"))
        filter.isOpen = try self.flag("open")
        filter.parent = self["parent"]
        filter.actor = try self["actor"].map { try ActorPath($0).description }
        filter.namespace = self["namespace"]
        if let namespace = filter.namespace { try Namespaces.check(name: namespace) }
        if let parent = filter.parent, parent != RunFilter.noParent,
            parent.count < 8 || !parent.allSatisfy(\.isHexDigit)
        {
            throw MeshError(.invalidArgument, "parent is the id of a run, or none for the runs without a parent")
        }
        if let words = self["q"]?.split(whereSeparator: \.isWhitespace) {
            guard 1...32 ~= words.count else { throw MeshError(.invalidArgument, "q has 1 to 32 words") }
            filter.words = words.map(String.init)
        }
        for label in self.values["label"] ?? [] {
            let parts = label.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            guard parts.count == 2, !parts[0].isEmpty, filter.labels?[parts[0]] ?? parts[1] == parts[1] else {
                throw MeshError(.invalidArgument, "label has the form NAME=VALUE, and a run has one value for a name")
            }
            filter.labels = (filter.labels ?? [:]).merging([parts[0]: parts[1]]) { $1 }
        }
        return filter
    }
}

extension RoutedRequest {
    /// The members of a JSON body, which may be empty.
    func fields(_ known: [String], example: String) throws(MeshError) -> [String: JSONValue] {
        guard !self.body.isEmpty else { return [:] }
        guard let fields = (try? JSON.decode(JSONValue.self, from: self.body))?.object?.dictionary else {
            throw MeshError(.invalidArgument, "the body is not a JSON object", hint: "send JSON such as \(example)")
        }
        if let field = fields.keys.sorted().first(where: { !known.contains($0) }) {
            throw MeshError(
                .invalidArgument, "the body has an unknown field '\(field.prefix(64))'",
                hint: "it takes \(known.joined(separator: ", "))")
        }
        return fields
    }

    /// The parameter `id`, which may be a prefix.
    func runID(_ engine: Engine) async throws -> String { try await self.agents(engine).search.runID(for: self["id"]) }
}

/// The size of a page that the parameter `limit` asks for.
func pageLimit(_ text: String?, default standard: Int, max: Int) throws(MeshError) -> Int {
    guard let text else { return standard }
    if let limit = Int(text), 1...max ~= limit { return limit }
    throw MeshError(.invalidArgument, "limit is a whole number from 1 to \(max)")
}

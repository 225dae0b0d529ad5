internal import MeshAPI
internal import MeshDaemon
internal import MeshDocuments
internal import MeshPlacement
internal import MeshServing
internal import MeshWorkspaces

/// A project's `meshnode.deploy.yaml`.
struct DeploySettings {
    static let file = "meshnode.deploy.yaml"

    /// Fields of a `kind: Worker`'s `spec`, for the workers that are found in the code.
    private(set) var worker: JSONObject = [:]
    private(set) var include: [GitPattern] = []
    private(set) var exclude: [GitPattern] = []
    /// The names of variables. An empty list is nil, since these fields are a part of the version's digest.
    private(set) var secret: [String]?
    private(set) var plain: [String]?

    init(in directory: String) throws {
        let bytes = try FileIO.read(directory + "/" + Self.file, limit: ActorDefinition.sourceBytesMax) ?? []
        do { try self.read(bytes) } catch {
            throw CommandFailure("\(Self.file): \(error.description)", hint: error.hint, status: .usage)
        }
        if self.worker["replicas"] == nil, self.worker["gpu"] == nil { self.worker["replicas"] = ["min": 2] }
    }

    private mutating func read(_ bytes: [UInt8]) throws(DocumentError) {
        let own = ["include", "exclude", "variables"]
        guard let (worker, fields) = try ServingDefinitions.workerSettings(in: bytes, beside: own) else { return }
        self.worker = worker
        self.include = try Self.patterns("include", in: fields)
        self.exclude = try Self.patterns("exclude", in: fields)
        let variables = try fields.optional("variables")?.fields(of: "variables", known: ["secret", "plain"])
        let secret = try variables?.optional("secret")?.strings("variables.secret") ?? []
        let plain = try variables?.optional("plain")?.strings("variables.plain") ?? []
        self.secret = secret.isEmpty ? nil : secret
        self.plain = plain.isEmpty ? nil : plain
    }

    private static func patterns(_ name: String, in fields: Fields) throws(DocumentError) -> [GitPattern] {
        guard let list = fields.optional(name) else { return [] }
        var patterns: [GitPattern] = []
        for text in try list.strings(name) {
            guard let pattern = GitPattern(text.hasPrefix("./") ? String(text.dropFirst()) : text),
                !text.split(separator: "/").contains("..")
            else {
                throw DocumentError(
                    "\(name) cannot have '\(text.prefix(64))'", at: list.place,
                    hint: "write a path within the project, or a pattern as in .gitignore without '!'")
            }
            patterns.append(pattern)
        }
        return patterns
    }
}

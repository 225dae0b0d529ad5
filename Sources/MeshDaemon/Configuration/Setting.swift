internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshGateway
internal import MeshJournal
internal import MeshMembership
internal import MeshPlacement
internal import MeshSandbox
internal import MeshStorage

/// One thing that can be configured. The table of these drives flags, environment, file, defaults and help alike.
public struct Setting: Sendable {
    /// The flag is `--NAME`.
    public let name: String
    /// The key in the file; nil keeps it out of the file.
    public let key: String?
    package let placeholder: String
    package let help: String
    /// May be given several times, and as a list in the file.
    let isList: Bool
    package let isSecret: Bool
    /// Throws `InvalidValue`.
    let assign: @Sendable (inout NodeConfiguration, [String]) throws -> Void
    package let show: @Sendable (NodeConfiguration) -> String

    public var variable: String {
        "MESHNODE_" + self.name.uppercased().map { $0 == "-" ? "_" : String($0) }.joined()
    }

    /// In the order of `meshnode config`.
    public static let all: [Setting] = [
        .value(
            "data", "DIR", "Data directory; default /var/lib/meshnode as root, else ~/.local/share/meshnode.", \.data,
            parse: directory),
        .value("name", "NAME", "Display name of the node; default the host name.", \.name, parse: word),
        .value(
            "bind", "HOST:PORT",
            "UDP and TCP address for mesh traffic; port 0 picks a free port. Default 0.0.0.0:7946.", \.bind
        ) { try HostPort(parsing: $0) },
        .optional(
            "advertise", "HOST[:PORT]",
            "Address that peers use to reach this node; default the bound address, or that of the route to them.",
            \.advertise
        ) { try HostPort(parsing: $0, defaultPort: 0) },
        .one(
            "http", "HOST:PORT|none",
            "Address of the HTTP API, in addition to the socket in the data directory. Default 127.0.0.1:7950."
        ) {
            $0.http = $1 == "none" ? nil : try HostPort(parsing: $1)
        } show: {
            $0.http?.description ?? "none"
        },
        .optional(
            "tls-cert", "FILE", "PEM certificate chain; --http then serves HTTPS. Reloaded when it changes.",
            \.access.tlsCertificate
        ) { $0 },
        .optional("tls-key", "FILE", "PEM private key of --tls-cert.", \.access.tlsKey) { $0 },
        .value(
            "plain-http", "true|false",
            "Let --http serve without TLS beyond loopback. For a node behind a proxy, or on a trusted network.",
            \.access.allowsPlainHTTP, parse: boolean),
        .optional(
            "public-url", "URL", "Scheme, host and port under which clients reach the HTTP API.", \.access.publicURL,
            parse: AccessSettings.origin),
        .values(
            "cors-origin", key: "cors-origins", "ORIGIN", "A web origin that may call the API, or *; may be repeated.",
            \.access.corsOrigins
        ) { $0 == "*" ? $0 : try AccessSettings.origin($0) },
        .optional("jwt-issuer", "URL", "Accept JWTs with this 'iss'.", \.access.jwtIssuer) { $0 },
        .optional(
            "jwt-jwks", "URL|FILE", "The public keys of --jwt-issuer; default from its metadata.", \.access.jwks,
            parse: AccessSettings.jwks(_:)),
        .values(
            "jwt-audience", key: "jwt-audiences", "AUDIENCE", "An accepted 'aud'; default --public-url.",
            \.access.jwtAudiences
        ) { $0 },
        .optional(
            "jwt-audience-claim", "CLAIM", "The claim with the audience of a JWT that has no 'aud'.",
            \.access.claims.audienceClaim, parse: AccessSettings.claim),
        .optional(
            "jwt-subject-claim", "CLAIM", "The claim that names the caller, in a JWT that has it; default 'sub'.",
            \.access.claims.subjectClaim, parse: AccessSettings.claim),
        .list("jwt-role-claim", key: "jwt-role-claims", "CLAIM", "A claim with roles; default 'scope' and 'scp'.") {
            if !$1.isEmpty { $0.access.claims.roleClaims = try $1.map(AccessSettings.claim) }
        } show: {
            $0.access.claims.roleClaims.joined(separator: ",")
        },
        .list("jwt-role", key: "jwt-roles", "VALUE=ROLE", "A value that grants a role; default 'meshnode:ROLE'.") {
            let form = Caller.Role.allCases.map(\.rawValue).joined(separator: "|")
            $0.access.claims.roles = try AccessSettings.meanings($1, expecting: form, Caller.Role.init(rawValue:))
        } show: {
            $0.origins["jwt-role"] == nil
                ? "" : $0.access.claims.roles.map { "\($0)=\($1)" }.sorted().joined(separator: ",")
        },
        .values(
            "jwt-namespace-claim", key: "jwt-namespace-claims", "CLAIM", "A claim with the caller's namespace.",
            \.access.claims.namespaceClaims, parse: AccessSettings.claim),
        .list("jwt-namespace", key: "jwt-namespaces", "VALUE=NAME", "A value that grants a namespace, or '*' for all.")
        {
            $0.access.claims.namespaces = try AccessSettings.meanings($1, expecting: "NAMESPACE") {
                $0 == ClaimMapping.everyNamespace || ActorDefinition.isDottedName($0) ? $0 : nil
            }
        } show: {
            $0.access.claims.namespaces.map { "\($0)=\($1)" }.sorted().joined(separator: ",")
        },
        .optional(
            "oidc-client-id", "ID", "Let people sign in to the dashboard at --jwt-issuer, as this client.",
            \.access.login.id, parse: AccessSettings.clientID),
        .optional("oidc-secret-file", "FILE", "The secret of that client, if it has one.", \.access.login.secretFile) {
            $0
        },
        .optional(
            "oidc-scope", "SCOPES", "Default 'openid profile email', and 'offline_access' if the issuer lists it.",
            \.access.login.scope, parse: AccessSettings.scope),
        .list("oidc-parameter", key: "oidc-parameters", "NAME=VALUE", "Added to the authorization request.") {
            $0.access.login.parameters = try AccessSettings.parameters($1)
        } show: {
            $0.access.login.parameters.map { "\($0)=\($1)" }.sorted().joined(separator: ",")
        },
        .one("oidc-token", "id|access", "The token whose claims give a person's role. Default id.") {
            $0.access.login.token = try choice($1)
        } show: {
            $0.access.login.token.rawValue
        },
        .one("a2a-names", "both|camel", "Whether A2A's usage also has names in snake_case. Default both.") {
            guard ["both", "camel"].contains($1) else { throw InvalidValue("'\($1.prefix(64))' is not both or camel") }
            $0.a2aHasSnakeCase = $1 == "both"
        } show: {
            $0.a2aHasSnakeCase ? "both" : "camel"
        },
        .value(
            "max-connections", "COUNT",
            "HTTP connections per listener, as far as the open file limit allows. Default 20000.", \.maxConnections,
            parse: count),
        .value(
            "max-runs", "COUNT",
            "Runs that this node executes at once, at most a quarter of the open file limit. Default 10000.", \.maxRuns,
            parse: count),
        .value(
            "max-backlog", "COUNT",
            "Runs of one agent that may wait in the whole mesh before starts get 429. Give all nodes the same. Default 100000.",
            \.maxBacklog, parse: count),
        .value(
            "max-active-actors", "COUNT",
            "Actors that this node keeps in memory. Beyond it, the longest idle ones stop. Default 50000.",
            \.maxActiveActors, parse: count),
        .one(
            "run-retention", "DURATION",
            "How long finished runs and their idempotency keys are kept, unless their agent has a retention. Give all nodes the same. Default 168h."
        ) {
            $0.runRetention = try retention($1)
        } show: {
            text(ofRetention: $0.runRetention)
        },
        .one(
            "session-retention", "DURATION",
            "How long a session is kept after its last run, unless its agent has a retention. Give all nodes the same. Default forever."
        ) {
            $0.sessionRetention = $1 == "forever" ? nil : try retention($1)
        } show: {
            $0.sessionRetention.map(text(ofRetention:)) ?? "forever"
        },
        .values(
            "push-host", key: "push-hosts", "HOST|CIDR",
            "A private host or network that A2A push notifications may reach; may be given several times.", \.pushHosts,
            parse: word),
        .values(
            "file-host", key: "file-hosts", "HOST|CIDR",
            "A private host or network from which the files of A2A messages may be fetched; may be given several times.",
            \.fileHosts, parse: word),
        .values(
            "sandbox-environment", key: "sandbox-environments", "PATH",
            "A directory, such as a virtual environment, that every run_code may read; may be given several times.",
            \.sandboxEnvironments, parse: Sandbox.environment),
        .one("profile", "lan|local|wan", "Timing of the failure detector. Default lan.") {
            $0.profile = try choice($1)
        } show: {
            $0.profile.rawValue
        },
        .value("zone", "ZONE", "Failure domain, such as a rack or a data centre.", \.zone) {
            $0.isEmpty ? "" : try word($0)
        },
        .list("tag", key: "tags", "K=V", "A fixed label of the node; may be given several times.") {
            $0.tags = try tags($1)
        } show: {
            shown($0.tags)
        },
        .list("capability", key: "capabilities", "K=V", "An advertised capability; may be given several times.") {
            $0.capabilities = try labels($1)
        } show: {
            shown($0.capabilities)
        },
        .value(
            "nvml", "auto|none|PATH",
            "NVIDIA management library, for GPUs. Default auto: the library of the loaded driver.", \.nvml
        ) { try NVMLSetting(parsing: $0) },
        .optional(
            "gpu-lister", "auto|none|PATH",
            "The llama-server that lists other vendors' GPUs. Default auto: the one in PATH; none with --nvml none.",
            \.lister
        ) { try ListerSetting(parsing: $0) },
        .value(
            "replicas", "1|3|5",
            """
            Copies of every message. Used only by the node that bootstraps the mesh; change it later with \
            'meshnode settings'. Default 3.
            """, \.replicas, parse: replicas),
        .value(
            "no-replicas", "true|false",
            "Hold no data and no vote, and take only work that asks for this node. For machines that come and go.",
            \.declinesReplicas, parse: boolean),
        .value(
            "memory", "SIZE", "Memory budget of the database, such as 64MiB. Default 128MiB.", \.memory, parse: memory),
        .optional(
            "definitions", "DIR", "Apply the definitions in this directory, and again when its files change.",
            \.definitions, parse: directory),
        .one("log-format", "text|json", "Default text.") {
            $0.logFormat = try choice($1)
        } show: {
            $0.logFormat.rawValue
        },
        .one("log-level", "LEVEL", "trace, debug, info, notice, warning, error or critical. Default info.") {
            $0.logLevel = try choice($1)
        } show: {
            $0.logLevel.rawValue
        },
        .values("join", key: "join", "HOST:PORT[,...]", "Nodes of the mesh to join; needs a token.", \.join) {
            try HostPort(parsing: $0, defaultPort: NodeConfiguration.portDefault)
        },
        .optional("token-file", "FILE", "File with the join token; - reads it from standard input.", \.tokenFile) {
            $0
        },
        .secret("token", "TOKEN", "The join token. It shows in ps: prefer --token-file or MESHNODE_TOKEN.") {
            $0.token = $1
        } show: {
            $0.token ?? ""
        },
    ]

    private static let byName = Dictionary(uniqueKeysWithValues: Self.all.map { ($0.name, $0) })

    public static func named(_ name: String) -> Setting? { self.byName[name] }

    private typealias Assign<Value> = @Sendable (inout NodeConfiguration, Value) throws -> Void
    private typealias Field<Value> = any WritableKeyPath<NodeConfiguration, Value> & Sendable
    private typealias Parse<Value> = @Sendable (String) throws -> Value
    private typealias Show = @Sendable (NodeConfiguration) -> String

    /// A setting that is one field of the configuration, shown as it describes itself.
    private static func value<Value: CustomStringConvertible & Sendable>(
        _ name: String, _ placeholder: String, _ help: String, _ field: Field<Value>, parse: @escaping Parse<Value>
    ) -> Setting {
        self.one(name, placeholder, help) {
            $0[keyPath: field] = try parse($1)
        } show: {
            $0[keyPath: field].description
        }
    }

    /// The same without a default.
    private static func optional<Value: CustomStringConvertible & Sendable>(
        _ name: String, _ placeholder: String, _ help: String, _ field: Field<Value?>, parse: @escaping Parse<Value>
    ) -> Setting {
        self.one(name, placeholder, help) {
            $0[keyPath: field] = try parse($1)
        } show: {
            $0[keyPath: field]?.description ?? ""
        }
    }

    /// The same for a list, whose elements are parsed one by one.
    private static func values<Value: CustomStringConvertible & Sendable>(
        _ name: String, key: String, _ placeholder: String, _ help: String, _ field: Field<[Value]>,
        parse: @escaping Parse<Value>
    ) -> Setting {
        self.list(name, key: key, placeholder, help) {
            $0[keyPath: field] = try $1.map(parse)
        } show: {
            $0[keyPath: field].map(\.description).joined(separator: ",")
        }
    }

    private static func one(
        _ name: String, _ placeholder: String, _ help: String, assign: @escaping Assign<String>, show: @escaping Show
    ) -> Setting {
        Setting(
            name: name, key: name, placeholder: placeholder, help: help, isList: false, isSecret: false,
            assign: { configuration, values in try assign(&configuration, single(values)) }, show: show)
    }

    private static func list(
        _ name: String, key: String, _ placeholder: String, _ help: String, assign: @escaping Assign<[String]>,
        show: @escaping Show
    ) -> Setting {
        Setting(
            name: name, key: key, placeholder: placeholder, help: help, isList: true, isSecret: false, assign: assign,
            show: show)
    }

    /// Not in the file: configuration is copied, backed up and read by many; a secret has a file of its own.
    private static func secret(
        _ name: String, _ placeholder: String, _ help: String, assign: @escaping Assign<String>, show: @escaping Show
    ) -> Setting {
        Setting(
            name: name, key: nil, placeholder: placeholder, help: help, isList: false, isSecret: true,
            assign: { configuration, values in try assign(&configuration, single(values)) }, show: show)
    }
}

// MARK: parsers of values

private func single(_ values: [String]) throws(InvalidValue) -> String {
    guard values.count == 1, let value = values.first else {
        throw InvalidValue("takes one value, not \(values.count)")
    }
    return value
}

private func replicas(_ text: String) throws(InvalidValue) -> Int {
    guard let count = Int(text), MeshSettings.replicas.contains(count) else {
        throw InvalidValue("'\(text.prefix(64))' is not 1, 3 or 5")
    }
    return count
}

private func boolean(_ text: String) throws(InvalidValue) -> Bool {
    guard let value = ["true": true, "1": true, "false": false, "0": false][text.lowercased()] else {
        throw InvalidValue("'\(text.prefix(64))' is not true or false")
    }
    return value
}

private func count(_ text: String) throws(InvalidValue) -> Int {
    guard let count = Int(text), 1...1_000_000 ~= count else {
        throw InvalidValue("'\(text.prefix(64))' is not a whole number from 1 to 1000000")
    }
    return count
}

/// A caller must be able to read its run before the run expires.
private func retention(_ text: String) throws(InvalidValue) -> Duration {
    let duration = try Duration(parsing: text)
    guard duration >= .seconds(1) else { throw InvalidValue("'\(text.prefix(64))' is shorter than 1s") }
    return duration
}

private func text(ofRetention duration: Duration) -> String {
    let seconds = duration.components.seconds
    return seconds % 3_600 == 0 ? "\(seconds / 3_600)h" : "\(seconds)s"
}

private func memory(_ text: String) throws(InvalidValue) -> ByteCountText {
    let size = try ByteCountText(parsing: text)
    guard size.bytes >= RocksStorage.memoryMin else {
        throw InvalidValue("'\(text)' is less than the minimum of \(ByteCountText(RocksStorage.memoryMin))")
    }
    return size
}

private func directory(_ text: String) throws(InvalidValue) -> String {
    guard !text.isEmpty, !text.utf8.contains(0) else { throw InvalidValue("is not a directory") }
    return text
}

/// Shown in tables and sent to every member: short, and nothing that a terminal would obey.
private func word(_ text: String) throws(InvalidValue) -> String {
    guard 1...64 ~= text.utf8.count, text.unicodeScalars.allSatisfy({ !$0.properties.isWhitespace && isPrintable($0) })
    else { throw InvalidValue("'\(text)' is not a word of 1 to 64 printable bytes") }
    return text
}

private func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.properties.generalCategory {
    case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator: false
    default: true
    }
}

private func choice<Value: RawRepresentable & CaseIterable>(_ text: String) throws(InvalidValue) -> Value
where Value.RawValue == String {
    if let value = Value(rawValue: text) { return value }
    let all = Value.allCases.map(\.rawValue)
    let guess = nearest(to: text, among: all).map { "; did you mean \($0)?" } ?? ""
    throw InvalidValue("'\(text)' is not one of \(all.joined(separator: ", "))\(guess)")
}

private func tags(_ texts: [String]) throws(InvalidValue) -> [Label] {
    let (tags, reserved) = (try labels(texts), ReplicaRole.requestTag.key)
    guard !tags.contains(where: { $0.key == reserved }) else {
        throw InvalidValue("'\(reserved)' is reserved for --no-replicas")
    }
    return tags
}

private func labels(_ texts: [String]) throws(InvalidValue) -> [Label] {
    var labels: [Label] = []
    for text in texts {
        guard let equals = text.firstIndex(of: "="), equals > text.startIndex else {
            throw InvalidValue("'\(text)' is not KEY=VALUE")
        }
        let key = try word(String(text[..<equals]))
        let value = String(text[text.index(after: equals)...])
        guard value.utf8.count <= 128, value.unicodeScalars.allSatisfy(isPrintable) else {
            throw InvalidValue("the value of '\(key)' must be at most 128 printable bytes")
        }
        guard !labels.contains(where: { $0.key == key }) else { throw InvalidValue("'\(key)' is given twice") }
        labels.append(Label(key, value))
    }
    let bytes = labels.reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count + 2 }
    guard bytes <= MemberDescription.labelBytesMax else {
        throw InvalidValue("\(bytes) bytes exceed the gossip limit of \(MemberDescription.labelBytesMax)")
    }
    return labels.sorted()
}

private func shown(_ labels: [Label]) -> String { labels.map { "\($0.key)=\($0.value)" }.joined(separator: ",") }

internal import ArgumentParser
internal import FoundationEssentials
internal import MeshDaemon
internal import MeshDocuments

/// The flags of `start` and `config`: one per setting, all read as text so that one parser judges every layer.
struct NodeOptions: ParsableArguments {
    @Option(help: .of("data")) var data: String?
    @Option(help: .of("name")) var name: String?
    @Option(help: .of("bind")) var bind: String?
    @Option(help: .of("advertise")) var advertise: String?
    @Option(help: .of("http")) var http: String?
    @Option(help: .of("tls-cert")) var tlsCert: String?
    @Option(help: .of("tls-key")) var tlsKey: String?
    @Flag(name: .customLong("plain-http"), help: .of("plain-http")) var plainHTTP = false
    @Option(name: .customLong("public-url"), help: .of("public-url")) var publicURL: String?
    @Option(help: .of("cors-origin")) var corsOrigin: [String] = []
    @Option(help: .of("jwt-issuer")) var jwtIssuer: String?
    @Option(help: .of("jwt-jwks")) var jwtJwks: String?
    @Option(help: .of("jwt-audience")) var jwtAudience: [String] = []
    @Option(help: .of("jwt-audience-claim")) var jwtAudienceClaim: String?
    @Option(help: .of("jwt-subject-claim")) var jwtSubjectClaim: String?
    @Option(help: .of("jwt-role-claim")) var jwtRoleClaim: [String] = []
    @Option(help: .of("jwt-role")) var jwtRole: [String] = []
    @Option(help: .of("jwt-namespace-claim")) var jwtNamespaceClaim: [String] = []
    @Option(help: .of("jwt-namespace")) var jwtNamespace: [String] = []
    @Option(name: .customLong("oidc-client-id"), help: .of("oidc-client-id")) var oidcClientID: String?
    @Option(help: .of("oidc-secret-file")) var oidcSecretFile: String?
    @Option(help: .of("oidc-scope")) var oidcScope: String?
    @Option(help: .of("oidc-parameter")) var oidcParameter: [String] = []
    @Option(help: .of("oidc-token")) var oidcToken: String?
    @Option(name: .customLong("a2a-names"), help: .of("a2a-names")) var a2aNames: String?
    @Option(help: .of("max-connections")) var maxConnections: String?
    @Option(help: .of("max-runs")) var maxRuns: String?
    @Option(help: .of("max-backlog")) var maxBacklog: String?
    @Option(help: .of("max-active-actors")) var maxActiveActors: String?
    @Option(help: .of("run-retention")) var runRetention: String?
    @Option(help: .of("session-retention")) var sessionRetention: String?
    @Option(help: .of("push-host")) var pushHost: [String] = []
    @Option(help: .of("file-host")) var fileHost: [String] = []
    @Option(help: .of("sandbox-environment")) var sandboxEnvironment: [String] = []
    @Option(help: .of("profile")) var profile: String?
    @Option(help: .of("zone")) var zone: String?
    @Option(help: .of("tag")) var tag: [String] = []
    @Option(help: .of("capability")) var capability: [String] = []
    @Option(help: .of("nvml")) var nvml: String?
    @Option(help: .of("gpu-lister")) var gpuLister: String?
    @Option(help: .of("replicas")) var replicas: String?
    @Flag(help: .of("no-replicas")) var noReplicas = false
    @Option(help: .of("memory")) var memory: String?
    @Option(help: .of("definitions")) var definitions: String?
    @Option(help: .of("log-format")) var logFormat: String?
    @Option(help: .of("log-level")) var logLevel: String?
    @Option(help: .of("join")) var join: [String] = []
    @Option(help: .of("token-file")) var tokenFile: String?
    @Option(help: .of("token")) var token: String?
    @Option(help: ArgumentHelp("YAML file with any of these settings, keyed by flag name.", valueName: "FILE"))
    var config: String?

    /// By the setting's name.
    var given: [String: [String]] {
        let single: [String: String?] = [
            "data": self.data, "name": self.name, "bind": self.bind, "advertise": self.advertise, "http": self.http,
            "tls-cert": self.tlsCert, "tls-key": self.tlsKey, "public-url": self.publicURL,
            "jwt-issuer": self.jwtIssuer, "jwt-jwks": self.jwtJwks, "jwt-audience-claim": self.jwtAudienceClaim,
            "jwt-subject-claim": self.jwtSubjectClaim, "oidc-client-id": self.oidcClientID,
            "oidc-secret-file": self.oidcSecretFile, "oidc-scope": self.oidcScope, "oidc-token": self.oidcToken,
            "a2a-names": self.a2aNames, "max-connections": self.maxConnections, "max-runs": self.maxRuns,
            "max-backlog": self.maxBacklog, "max-active-actors": self.maxActiveActors,
            "run-retention": self.runRetention,
            "session-retention": self.sessionRetention, "profile": self.profile,
            "zone": self.zone, "nvml": self.nvml, "gpu-lister": self.gpuLister,
            "replicas": self.replicas, "memory": self.memory,
            "definitions": self.definitions, "log-format": self.logFormat, "log-level": self.logLevel,
            "token-file": self.tokenFile, "token": self.token, "no-replicas": self.noReplicas ? "true" : nil,
            "plain-http": self.plainHTTP ? "true" : nil,
        ]
        let lists: [String: [String]] = [
            "cors-origin": self.corsOrigin, "jwt-audience": self.jwtAudience, "jwt-role-claim": self.jwtRoleClaim,
            "jwt-role": self.jwtRole, "jwt-namespace-claim": self.jwtNamespaceClaim, "jwt-namespace": self.jwtNamespace,
            "push-host": self.pushHost, "file-host": self.fileHost, "sandbox-environment": self.sandboxEnvironment,
            "tag": self.tag, "capability": self.capability,
            "join": self.join, "oidc-parameter": self.oidcParameter,
        ]
        return lists.merging(single.compactMapValues { $0.map { [$0] } }) { $1 }
    }

    func resolve() throws -> NodeConfiguration { try Self.resolve(flags: self.given, file: self.config) }

    /// All layers together; a mistake in any of them is one of usage.
    static func resolve(flags: [String: [String]], file: String?) throws -> NodeConfiguration {
        let environment = ProcessInfo.processInfo.environment
        var layers = ConfigurationLayers(flags: flags, environment: environment)
        if let path = file ?? environment["MESHNODE_CONFIG"], !path.isEmpty {
            layers.file = (path, try readInput(path, limit: DocumentParser.bytesMax))
        }
        do { return try layers.resolve() } catch { throw CommandFailure(error, status: .usage) }
    }
}

extension ArgumentHelp {
    /// From the table of settings, which a test compares with the flags above.
    fileprivate static func of(_ name: String) -> ArgumentHelp {
        guard let setting = Setting.named(name) else { preconditionFailure("no setting \(name)") }
        return ArgumentHelp("\(setting.help)", valueName: setting.placeholder)
    }
}

internal import Logging
internal import MeshAPI
internal import MeshEngine
internal import MeshGateway
internal import MeshModels
internal import MeshRuntime
internal import MeshServices
internal import MeshTransport
internal import Synchronization

extension Daemon {
    var apiKeys: APIKeys { APIKeys(mesh: self.runtime) { try await self.definitionTable.apply($0) } }

    var secretRoutes: SecretRoutes { SecretRoutes(mesh: self.runtime) { try await self.definitionTable.apply($0) } }

    var accessPolicy: AccessPolicy {
        var policy = AccessPolicy()
        policy.keys = self.apiKeys
        policy.jwt = self.jwt
        policy.origins = self.configuration.access.corsOrigins
        policy.publicURL = self.configuration.access.publicURL
        policy.audit = self.audit
        return policy
    }

    /// From now on, this process redacts what the mesh's definitions name as secrets, and can open the stored ones.
    func followSecrets() {
        let reader = SecretsReader()
        Secrets.follow(
            Secrets.Source(
                version: { [runtime] in runtime.definitionsDigest },
                named: { [runtime] in reader.secrets(of: runtime.allDefinitions) },
                read: { APIKey.Source.file($0).peek() }))
        SecretVault.follow(
            SecretVault.Source(
                mesh: self.runtime, version: { [runtime] in runtime.definitionsDigest },
                open: { [encryption] in encryption.open($0) },
                fetchKeys: { [encryption] in await encryption.fetchKeys() }))
    }

    var encryption: EncryptionService {
        EncryptionService(directory: self.directory, network: self.network, mesh: self.runtime)
    }
}

extension AccessSettings {
    func loadCertificate() throws -> TLSCertificate? {
        guard let certificate = self.tlsCertificate, let key = self.tlsKey else { return nil }
        return try TLSCertificate(certificate: certificate, key: key)
    }

    func makeVerifier() throws -> JWTVerifier? {
        guard let issuer = self.jwtIssuer else { return nil }
        _ = try self.login.secret()
        var verifier = JWTVerifier(
            issuer: issuer, audiences: self.audiences, jwks: self.jwks, logger: Logger(label: "http"))
        verifier.mapping = self.claims
        verifier.login = self.login
        return verifier
    }
}

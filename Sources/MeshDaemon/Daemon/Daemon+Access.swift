internal import Logging
internal import MeshGateway
internal import MeshRuntime

extension Daemon {
    var apiKeys: APIKeys { APIKeys(mesh: self.runtime) { try await self.definitionTable.apply($0) } }

    var accessPolicy: AccessPolicy {
        var policy = AccessPolicy()
        (policy.keys, policy.jwt) = (self.apiKeys, self.jwt)
        (policy.origins, policy.publicURL) = (
            self.configuration.access.corsOrigins, self.configuration.access.publicURL
        )
        return policy
    }
}

extension AccessSettings {
    func loadCertificate() throws -> TLSCertificate? {
        guard let certificate = self.tlsCertificate, let key = self.tlsKey else { return nil }
        return try TLSCertificate(certificate: certificate, key: key)
    }

    func makeVerifier() -> JWTVerifier? {
        guard let issuer = self.jwtIssuer, let jwks = self.jwks else { return nil }
        return JWTVerifier(issuer: issuer, audiences: self.audiences, jwks: jwks, logger: Logger(label: "http"))
    }
}

internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// The authority that one call's sandbox trusts. Its key never leaves the daemon's memory.
final class CertificateAuthority: Sendable {
    private static let contextsMax = 128

    let certificate: Certificate
    let ruleHosts: [String]
    private let contexts = Mutex<[[String]: NIOSSLContext]>([:])

    init(for network: SandboxNetwork) throws {
        self.certificate = try .authority()
        self.ruleHosts = Set(network.rules.map(\.origin.host)).sorted()
    }

    /// A host without a rule gets one too, so that the refusal can name the whole URL.
    func context(for hosts: [String]) throws -> NIOSSLContext {
        if let known = self.contexts.withLock({ $0[hosts] }) { return known }
        let issued = try self.certificate.issue(for: hosts)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: [.certificate(try NIOSSLCertificate(bytes: issued.bytes, format: .der))],
            privateKey: .privateKey(try NIOSSLPrivateKey(bytes: issued.keyBytes, format: .der)))
        configuration.applicationProtocols = ["http/1.1"]
        configuration.trustRoots = .certificates([])
        configuration.shutdownTimeout = .zero
        let context = try NIOSSLContext(configuration: configuration)
        self.contexts.withLock { if $0.count < Self.contextsMax { $0[hosts] = context } }
        return context
    }
}

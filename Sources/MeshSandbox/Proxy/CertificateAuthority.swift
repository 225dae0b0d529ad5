internal import MeshModels
internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// The authority that one call's sandbox trusts. Its key never leaves the daemon's memory.
final class CertificateAuthority: Sendable {
    private static let contextsMax = 128

    let certificate: Certificate
    private let contexts = Mutex<[String: NIOSSLContext]>([:])

    init() throws { self.certificate = try .authority() }

    /// A host without a rule gets one too, so that the refusal can name the whole URL.
    func context(for host: String) throws -> NIOSSLContext {
        if let known = self.contexts.withLock({ $0[host] }) { return known }
        let issued = try self.certificate.issue(for: host, isAddress: IPNetwork(host) != nil)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: [.certificate(try NIOSSLCertificate(bytes: issued.bytes, format: .der))],
            privateKey: .privateKey(try NIOSSLPrivateKey(bytes: issued.keyBytes, format: .der)))
        configuration.applicationProtocols = ["http/1.1"]
        configuration.trustRoots = .certificates([])
        configuration.shutdownTimeout = .zero
        let context = try NIOSSLContext(configuration: configuration)
        self.contexts.withLock { if $0.count < Self.contextsMax { $0[host] = context } }
        return context
    }
}

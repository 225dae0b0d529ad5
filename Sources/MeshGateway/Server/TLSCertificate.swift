internal import Glibc
public import Logging
internal import MeshCore
internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// A listener's certificate and key. New connections get the files' latest content that was valid.
public final class TLSCertificate: Sendable {
    private static let period = Duration.seconds(1)
    private static let bytesMax = 1 << 20

    private let paths: [String]
    private let current: Mutex<(files: [[UInt8]], context: NIOSSLContext)>

    /// Both files are PEM. The first has the certificate, followed by any intermediate ones.
    public init(certificate: String, key: String) throws {
        self.paths = [certificate, key]
        let files = try Self.read(self.paths)
        self.current = Mutex((files, try Self.context(files, self.paths)))
    }

    /// The earliest end of validity in the chain, in seconds since 1970.
    public var expiry: Int? {
        (try? NIOSSLCertificate.fromPEMBytes(self.current.withLock { $0.files[0] }))?.map { Int($0.notValidAfter) }
            .min()
    }

    /// Follows the files until the task is cancelled.
    public func run(logger: Logger) async {
        var failures = 0
        while (try? await Task.sleep(for: Self.period)) != nil {
            do {
                let files = try Self.read(self.paths)
                if self.current.withLock({ $0.files }) != files {
                    let context = try Self.context(files, self.paths)
                    self.current.withLock { $0 = (files, context) }
                    logger.info("loaded a new TLS certificate", metadata: ["file": "\(self.paths[0])"])
                }
                failures = 0
            } catch {
                // The first failure may only mean that one file was replaced before the other.
                failures += 1
                if failures == 2 { logger.error("keeping the old TLS certificate", metadata: ["error": "\(error)"]) }
            }
        }
    }

    /// Puts TLS below all other handlers.
    func secure(_ channel: any Channel) throws {
        let handler = NIOSSLServerHandler(context: self.current.withLock { $0.context })
        try channel.pipeline.syncOperations.addHandler(handler, position: .first)
    }

    private static func read(_ paths: [String]) throws -> [[UInt8]] {
        try paths.map { try smallFile(at: $0, bytesMax: self.bytesMax) }
    }

    private static func context(_ files: [[UInt8]], _ paths: [String]) throws(MeshError) -> NIOSSLContext {
        guard let chain = try? NIOSSLCertificate.fromPEMBytes(files[0]), !chain.isEmpty else {
            throw MeshError(.invalidArgument, "\(paths[0]) has no certificate in PEM format", hint: "check --tls-cert")
        }
        guard !files[1].isEmpty, let key = try? NIOSSLPrivateKey(bytes: files[1], format: .pem) else {
            throw MeshError(
                .invalidArgument, "\(paths[1]) has no unencrypted private key in PEM format", hint: "check --tls-key")
        }
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key))
        configuration.minimumTLSVersion = .tlsv12
        configuration.applicationProtocols = ["http/1.1"]
        configuration.trustRoots = .certificates([])
        configuration.shutdownTimeout = .seconds(1)
        do { return try NIOSSLContext(configuration: configuration) } catch {
            throw MeshError(
                .invalidArgument, "the key in \(paths[1]) does not belong to the certificate in \(paths[0])",
                hint: "the node's own certificate must be the first in its file")
        }
    }
}

// These run on the channel's event loop.
extension Channel {
    /// Where a handler gets the connection's plain bytes before any other.
    var plainTextPosition: ChannelPipeline.SynchronousOperations.Position {
        (try? self.pipeline.syncOperations.handler(type: NIOSSLServerHandler.self)).map { .after($0) } ?? .first
    }

    /// TLS cannot close its reading half, so that is done below it.
    func closeInput() {
        guard let tls = try? self.pipeline.syncOperations.context(handlerType: NIOSSLServerHandler.self) else {
            return self.close(mode: .input, promise: nil)
        }
        tls.close(mode: .input, promise: nil)
    }
}

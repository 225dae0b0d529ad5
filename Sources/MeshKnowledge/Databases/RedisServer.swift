internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOPosix

/// A Redis or Valkey server, for transactions whose replies have no data.
struct RedisServer: Sendable {
    private static let replyBytesMax = 1 << 20

    private let host: String
    private let port: Int
    private let database: Int
    private let user: String?
    private let password: APIKey.Source?

    init(_ fields: FieldReader) throws {
        let connection = try fields.requiredSection("connection")
        self.host = try connection.required("host")
        self.port = try connection.integer("port", in: 1...65_535) ?? 6_379
        self.database = try connection.integer("database", in: 0...65_535) ?? 0
        self.user = try connection.optional("user")
        let variable = try connection.optional("password_env", as: SecretVariable.self)?.source
        let stored = try connection.secret("password", sentTo: ["redis://\(self.host):\(self.port)"])
        guard try !connection.has("password") || stored != nil && variable == nil else {
            throw connection.error(
                "password", "must be ${secret:NAME}, without password_env", hint: "definitions are stored and shown")
        }
        self.password = stored.map(APIKey.Source.stored) ?? variable
    }

    func transaction(_ commands: [[String]], timeout: Duration) async throws {
        let password = try await self.password?.resolve().revealSecret()
        let login = password.map { [["AUTH"] + (self.user.map { [$0] } ?? []) + [$0]] } ?? []
        // The transaction must not begin in another database, so it waits for these replies.
        let opening = login + [self.database == 0 ? ["PING"] : ["SELECT", "\(self.database)"]]
        // Each command is confirmed when it is queued, and again in the list that EXEC returns.
        let rounds = [(opening, opening.count), ([["MULTI"]] + commands + [["EXEC"]], 2 * commands.count + 2)]
        do { try await withTimeout(timeout) { try await self.send(rounds) } } catch is TimedOut {
            throw self.failure("it did not answer within \(timeout)")
        } catch  where !(error is AgentError) && !Task.isCancelled {
            throw self.failure(NetworkFailure(error, hiding: nil).message)
        }
    }

    private func send(_ rounds: [(commands: [[String]], replyLines: Int)]) async throws {
        let channel = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connect(
            host: self.host, port: self.port
        ) { channel in
            channel.eventLoop.makeCompletedFuture {
                try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
            }
        }
        try await channel.executeThenClose { inbound, outbound in
            var buffers = inbound.makeAsyncIterator()
            for (commands, expected) in rounds {
                try await outbound.write(ByteBuffer(string: commands.map(Self.encoded).joined()))
                var bytes = [UInt8]()
                var lines = [ArraySlice<UInt8>]()
                while lines.count < expected {
                    guard bytes.count < Self.replyBytesMax, let buffer = try await buffers.next() else {
                        throw self.failure("its answer is not that of Redis")
                    }
                    bytes += buffer.readableBytesView
                    lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).dropLast()
                    if let error = lines.first(where: { $0.first == UInt8(ascii: "-") }) {
                        // An error may repeat a command's arguments, and with them the password.
                        let text = String(decoding: error.dropFirst().dropLast(), as: UTF8.self)
                        throw self.failure(String(text.prefix { $0 != "'" && $0 != "`" }.prefix(200)))
                    }
                }
            }
        }
    }

    private static func encoded(_ command: [String]) -> String {
        "*\(command.count)\r\n" + command.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
    }

    private func failure(_ cause: String) -> AgentError {
        AgentError(.storeFailed, "Redis at \(self.host):\(self.port): \(cause)")
    }
}

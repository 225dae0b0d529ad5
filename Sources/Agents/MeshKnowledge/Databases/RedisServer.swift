internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOPosix

/// A Redis or Valkey server.
struct RedisServer: Sendable {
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

    /// Runs `body` with a new connection, which has logged in and selected the database.
    func withConnection(timeout: Duration, _ body: @escaping @Sendable (inout RedisConnection) async throws -> Void)
        async throws
    {
        let password = try await self.password?.resolve().revealSecret()
        let login = password.map { [["AUTH"] + (self.user.map { [$0] } ?? []) + [$0]] } ?? []
        let opening = login + [self.database == 0 ? ["PING"] : ["SELECT", "\(self.database)"]]
        do { try await withTimeout(timeout) { try await self.connect(opening: opening, body) } } catch is TimedOut {
            throw self.failure("it did not answer within \(timeout)")
        } catch let error as RedisConnection.Failure {
            throw self.failure(error.cause)
        } catch  where !(error is AgentError) && !Task.isCancelled {
            throw self.failure(NetworkFailure(error, hiding: nil).message)
        }
    }

    private func connect(opening: [[String]], _ body: (inout RedisConnection) async throws -> Void) async throws {
        let channel = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connect(
            host: self.host, port: self.port
        ) { channel in
            channel.eventLoop.makeCompletedFuture {
                try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
            }
        }
        try await channel.executeThenClose { inbound, outbound in
            var connection = RedisConnection(inbound, outbound)
            try await connection.execute(opening)
            try await body(&connection)
        }
    }

    private func failure(_ cause: String) -> AgentError {
        AgentError(.storeFailed, "Redis at \(self.host):\(self.port): \(cause)")
    }
}

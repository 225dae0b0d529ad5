public import Logging
internal import MeshAPI

/// Names the turn in progress in log lines. A node reads these fields from the output of a worker that it has started.
struct TurnLog: Sendable {
    @TaskLocal static var current: TurnLog?

    let path: String
    /// The `turn` frame, which is decoded only for a line.
    let frame: [UInt8]

    var metadata: Logger.Metadata {
        var metadata: Logger.Metadata = ["path": .string(self.path)]
        guard let message = (try? JSON.decode(TypedTurn.self, from: self.frame))?.message else { return metadata }
        metadata["message_id"] = .string(message.id)
        let method = (message.callback ?? message.body)?["$method"]?.string
        metadata["method"] = method.flatMap { isMethodName($0) ? .string($0) : nil }
        return metadata
    }
}

extension Logger.MetadataProvider {
    /// Gives each line that an actor's turn logs on a mesh its `path`, `method` and `message_id`.
    ///
    /// ```swift
    /// LoggingSystem.bootstrap(StreamLogHandler.standardError, metadataProvider: .actorTurn)
    /// ```
    public static let actorTurn = Logger.MetadataProvider { TurnLog.current?.metadata ?? [:] }
}

extension TypedActorContext {
    /// The worker's logger, with the turn's `path`, `method` and `message_id`.
    public var logger: Logger {
        var logger = self.rows.link.logger
        for (key, value) in TurnLog.current?.metadata ?? [:] { logger[metadataKey: key] = value }
        return logger
    }
}

internal import AsyncHTTPClient
package import MeshSupport
internal import NIOCore
package import NIOHTTP1

/// A response whose body is read once, in one of three ways. Releasing it before the end closes its connection.
package final class NodeResponse {
    package let status: HTTPResponseStatus
    package let headers: HTTPHeaders
    private let piece: () async throws -> [UInt8]?

    /// - Parameter piece: returns the next piece of the body, or nil at its end.
    package init(status: HTTPResponseStatus, headers: HTTPHeaders, piece: @escaping () async throws -> [UInt8]?) {
        (self.status, self.headers, self.piece) = (status, headers, piece)
    }

    /// It holds `node`, which keeps the connection open.
    convenience init(_ response: HTTPClientResponse, from node: NodeAPI) {
        var unread = Optional(response.body.makeAsyncIterator())
        self.init(status: response.status, headers: response.headers) {
            var pieces = unread.take()
            defer { unread = pieces }
            do { return try await pieces?.next(isolation: #isolation).map { Array(buffer: $0) } } catch {
                throw NodeAPI.failure(error, timeout: node.silenceMax, wasConnected: true)
            }
        }
    }

    /// The whole body.
    package func answer() async throws -> NodeAPI.Answer {
        var body: [UInt8] = []
        while let piece = try await self.next() {
            body += piece
            guard body.count <= NodeAPI.answerBytesMax else { throw NodeFailure.answerTooLarge }
        }
        return NodeAPI.Answer(status: self.status, headers: self.headers, body: body)
    }

    /// The body as server-sent events.
    package func events(after position: String = "") -> NodeEvents {
        NodeEvents(response: self, parser: EventParser(bytesMax: NodeAPI.eventBytesMax, position: position))
    }

    /// The next piece of the body, or nil at its end.
    package func next() async throws -> [UInt8]? { try await self.piece() }
}

/// The server-sent events of a response.
package struct NodeEvents {
    fileprivate let response: NodeResponse
    fileprivate var parser: EventParser

    /// The id to resume after, or an empty text.
    package var position: String { self.parser.position }

    /// The events that the next piece of the body finishes, which may be none. Nil at the end of the stream.
    package mutating func next() async throws -> [EventParser.Event]? {
        guard let bytes = try await self.response.next() else { return nil }
        do { return try self.parser.feed(bytes) } catch { throw NodeFailure.eventTooLarge }
    }
}

internal import AsyncHTTPClient
package import MeshSupport
internal import NIOCore
package import NIOHTTP1

/// A response whose body is read once, in one of three ways. Releasing it before the end closes its connection.
package final class NodeResponse {
    private let response: HTTPClientResponse
    /// Keeps the connection open.
    private let node: NodeAPI
    private var pieces: HTTPClientResponse.Body.AsyncIterator?

    init(_ response: HTTPClientResponse, from node: NodeAPI) { (self.response, self.node) = (response, node) }

    package var status: HTTPResponseStatus { self.response.status }
    package var headers: HTTPHeaders { self.response.headers }

    /// The whole body.
    package func answer() async throws -> NodeAPI.Answer { try await self.node.answer(self.response) }

    /// The body as server-sent events.
    package func events(after position: String = "") -> NodeEvents {
        NodeEvents(response: self, parser: EventParser(bytesMax: NodeAPI.eventBytesMax, position: position))
    }

    /// The next piece of the body, or nil at its end.
    package func next() async throws -> [UInt8]? {
        var pieces = self.pieces.take() ?? self.response.body.makeAsyncIterator()
        defer { self.pieces = pieces }
        do { return try await pieces.next(isolation: #isolation).map { Array(buffer: $0) } } catch {
            throw NodeAPI.failure(error, timeout: self.node.silenceMax, wasConnected: true)
        }
    }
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

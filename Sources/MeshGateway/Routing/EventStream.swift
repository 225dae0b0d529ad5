package import HTTPTypes
package import HummingbirdCore
internal import MeshAPI
internal import NIOCore

extension Response {
    /// A stream of server-sent events, which ends when `produce` returns.
    ///
    /// The connection sends keep-alive comments while the stream is silent. The task is cancelled when the reader
    /// hangs up or the gateway stops. A write waits for a slow reader, and throws after `Limits.writeTimeout`.
    package static func eventStream(
        headers: HTTPFields = [:], _ produce: @escaping @Sendable (inout EventStream) async throws -> Void
    ) -> Response {
        var headers = headers
        headers[.contentType] = EventStream.contentType
        headers[.cacheControl] = "no-store"
        // Without it, nginx holds the events until its buffer is full.
        if let name = HTTPField.Name("X-Accel-Buffering") { headers[name] = "no" }
        let body = ResponseBody { writer in
            var stream = EventStream(writer: writer)
            try await stream.write(": connected\n\n")
            try await produce(&stream)
            try await stream.writer.finish(nil)
        }
        return Response(status: .ok, headers: headers, body: body)
    }
}

/// The writing end of `Response.eventStream`.
///
/// Unchecked because Hummingbird's writer is not `Sendable`: the stream is lent `inout` to one task, and not copied.
package struct EventStream: @unchecked Sendable {
    package static let contentType = "text/event-stream"

    fileprivate var writer: any ResponseBodyWriter

    /// Sends one event with `data` as JSON. `name` and `id` must not contain a line break.
    package mutating func send(_ name: String, id: String? = nil, json data: some Encodable) async throws {
        let json = String(decoding: JSON.encode(data), as: UTF8.self)
        try await self.write((id.map { "id: \($0)\n" } ?? "") + "event: \(name)\ndata: \(json)\n\n")
    }

    /// Sends formatted events. They must be whole, because a comment may follow any write.
    @concurrent
    package mutating func write(_ events: String) async throws {
        try await self.writer.write(ByteBuffer(string: events))
    }
}

extension HTTPResponse {
    var isEventStream: Bool { self.headerFields[.contentType] == EventStream.contentType }
}

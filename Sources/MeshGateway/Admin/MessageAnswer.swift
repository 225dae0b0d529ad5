internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import NIOCore

/// The response to a call or a send that has succeeded.
struct MessageAnswer: Sendable {
    private let path: ActorPath
    private let isCall: Bool
    /// The number of messages, if it is a batch.
    private let count: Int?

    init(to message: OutgoingMessage, isCall: Bool) {
        (self.path, self.isCall) = (message.path, isCall)
        self.count = message.isBatch ? MessageBatch.count(in: message.body) : nil
    }

    var label: String { self.isCall ? "call" : "send" }
    var status: HTTPResponse.Status { self.isCall ? .ok : .accepted }

    func parts(of reply: MessageReply) -> (headers: HTTPFields, body: [UInt8]) {
        let body = self.isCall ? reply.body : self.receipt(for: reply.id)
        let type = !self.isCall || isJSON(body) ? "application/json" : "application/octet-stream"
        var headers: HTTPFields = [.contentType: type, .messageID: reply.id]
        if let position = reply.position { headers.append(HTTPField(name: .position, value: position)) }
        return (headers, body)
    }

    /// A `MessageReceipt` as JSON, without the cost of an encoder. Neither an id nor a path has a character to escape.
    private func receipt(for id: String) -> [UInt8] {
        let count = self.count.map { #""count":\#($0),"# } ?? ""
        return Array(#"{\#(count)"id":"\#(id)","path":"\#(self.path.description)"}"#.utf8)
    }

    func response(with reply: MessageReply) -> Response {
        let (headers, body) = self.parts(of: reply)
        return Response(status: self.status, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: body)))
    }
}

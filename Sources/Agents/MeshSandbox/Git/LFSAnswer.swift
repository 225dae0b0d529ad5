internal import MeshAPI
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1

/// Writes an LFS server's response anew from the few fields that a client needs, so that it has no credential.
struct LFSAnswer {
    static let bytesMax = 2 << 20
    private static let keptHeaders = ["Location", "Retry-After", "WWW-Authenticate", "LFS-Authenticate"]

    let admitted: AdmittedRequest
    let transfers: LFSTransfers

    /// Only an object's content and a list of locks pass as they are.
    static func isNeeded(for request: ProxyRequest, status: HTTPResponseStatus) -> Bool {
        let passes = request.head.method == .GET || request.kind == .lfsLocks
        return request.isOfLFS && !(passes && 200..<300 ~= status.code)
    }

    func replacing(_ head: HTTPResponseHead, body: [UInt8]) throws(Refusal) -> MessagePiece<HTTPResponseHead> {
        let json = try? JSON.decode(JSONValue.self, from: body)
        var bytes = [UInt8]()
        if let batch = self.admitted.batch, 200..<300 ~= head.status.code {
            guard let objects = json?["objects"]?.array, objects.count <= LFSBatch.objectsMax,
                ["", "basic"].contains(json?["transfer"]?.string ?? "")
            else { throw Refusal("the answer is not one of Git LFS with the transfer 'basic'") }
            let shown = objects.compactMap { self.shown($0, of: batch) }
            bytes = JSON.encode(["transfer": "basic", "objects": .array(shown)] as JSONValue)
        } else if head.status.code >= 400 {
            bytes = JSON.encode(["message": self.message(in: json, or: "HTTP \(head.status.code)")] as JSONValue)
        }
        var headers: HTTPHeaders = ["Content-Type": LFSBatch.mediaType, "Content-Length": "\(bytes.count)"]
        for name in Self.keptHeaders { headers.add(contentsOf: head.headers[name].map { (name, $0) }) }
        // After a 401, git-lfs would ask git for a password and try again without end.
        let isFinal = head.status == .unauthorized && self.admitted.hasLastCredential
        let status = isFinal ? HTTPResponseStatus.forbidden : HTTPResponseStatus(statusCode: Int(head.status.code))
        return MessagePiece(
            head: HTTPResponseHead(version: .http1_1, status: status, headers: headers),
            body: [ByteBuffer(bytes: bytes)], isLast: true)
    }

    /// Nil for an object that the batch has not asked for.
    private func shown(_ object: JSONValue, of batch: LFSBatch) -> JSONValue? {
        guard let id = object["oid"]?.string, let size = batch.sizes[id] else { return nil }
        func entry(_ field: String, _ value: JSONValue) -> JSONValue {
            .object(["oid": .string(id), "size": .integer(size), "authenticated": true, field: value])
        }
        if let error = object["error"], error != .null {
            let code = JSONValue.integer(error["code"]?.integer ?? 500)
            return entry("error", ["code": code, "message": self.message(in: error, or: "the server has refused it")])
        }
        var actions = [String: JSONValue]()
        for name in batch.isUpload ? ["upload", "verify"] : ["download"] {
            // Older servers call them links.
            guard let action = (object["actions"] ?? object["_links"])?[name], action != .null else { continue }
            let url = self.transfers.keep(
                action, named: name, of: id, for: self.admitted.request, by: self.admitted.rule,
                secrets: self.admitted.ruleSecrets)
            guard let url else {
                let message = "meshnode: the server has offered a URL or a header that the sandbox's proxy cannot send"
                return entry("error", ["code": 502, "message": .string(message)])
            }
            var shown: [String: JSONValue] = ["href": .string(url)]
            shown["expires_in"] = action["expires_in"]?.integer.map(JSONValue.integer)
            actions[name] = .object(shown)
        }
        return entry("actions", .object(actions))
    }

    private func message(in json: JSONValue?, or fallback: String) -> JSONValue {
        .string(excerpt(of: (json?["message"]?.string ?? fallback).utf8, hiding: self.admitted.secrets))
    }
}

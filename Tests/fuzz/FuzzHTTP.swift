import HTTPTypes
import HummingbirdCore
import Logging
import MeshAgents
import MeshCore
import NIOCore
import NIOPosix

@testable import MeshEngine
@testable import MeshGateway
@testable import MeshJournal

/// A request as the server's parser hands it on: method, target, headers and body are the input's.
@Sendable func fuzzHTTP(_ bytes: [UInt8]) {
    let parts = split(bytes)
    var lines = String(decoding: parts.head, as: UTF8.self).split(
        separator: "\n", omittingEmptySubsequences: false)[...]
    let words = (lines.popFirst() ?? "").split(separator: " ", maxSplits: 1)
    guard words.count == 2, let method = HTTPRequest.Method(rawValue: String(words[0])) else { return }
    var headers = HTTPFields()
    for line in lines.prefix(32) {
        let pair = line.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard pair.count == 2, let name = HTTPField.Name(String(pair[0])) else { continue }
        let value = String(pair[1].drop { $0 == " " })
        if HTTPField.isValidValue(value) { headers.append(HTTPField(name: name, value: value)) }
    }
    _ = headers[.authorization].flatMap(BearerToken.offered).map(token.matches)
    let head = HTTPRequest(method: method, scheme: nil, authority: nil, path: String(words[1]), headerFields: headers)
    answer(head, body: parts.body)
}

private let token = BearerToken("0123456789abcdef")

private func split(_ bytes: [UInt8]) -> (head: ArraySlice<UInt8>, body: [UInt8]) {
    let newline = UInt8(ascii: "\n")
    for index in bytes.indices.dropLast() where bytes[index] == newline && bytes[index + 1] == newline {
        return (bytes[..<index], Array(bytes[(index + 2)...]))
    }
    return (bytes[...], [])
}

/// Waits for the answer: libFuzzer measures one input at a time.
private func answer(_ head: HTTPRequest, body: [UInt8]) {
    var head = head
    head.headerFields[.contentLength] = String(body.count)
    let request = Request(head: head, body: RequestBody(buffer: ByteBuffer(bytes: body)))
    let metrics = PrometheusRegistry()
    let routes = adminRoutes(
        of: ScriptedNode(), definitions: { files throws(MeshError) in try AgentDefinitions.read(files) },
        metrics: metrics)
    let authenticator = Authenticator(policy: AccessPolicy(), token: nil, hasTLS: false)
    let router = GatewayRouter(routes, authenticator: authenticator, limits: HTTPGateway.Limits(), metrics: metrics)
    let status = MultiThreadedEventLoopGroup.singleton.any().makeFutureWithTask {
        try await router.respond(to: request, Exchange(request, on: nil, logger: Logger(label: "fuzz"))).status.code
    }
    let code = try? status.wait()
    require(code.map { $0 < 500 } ?? false, "\(request) is answered by \(String(describing: code))")
}

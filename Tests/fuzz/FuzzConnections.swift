import HTTPTypes
import MeshCore

@testable import MeshGateway

/// A frame of a client's connection. Whatever a request or its refusal holds must fit into one frame of a response.
@Sendable func fuzzConnections(_ bytes: [UInt8]) {
    let response: [UInt8]
    switch try? ClientFrame(bytes) {
    case .request(let id, let request):
        response = ResponseFrame.whole(id, status: .ok, headers: request.headers, body: request.body)
    case .invalid(let id, let error): response = ResponseFrame.failure(id, error)
    case .read, .cancel, .token, nil: return
    }
    require(
        isJSON(response) && !response.contains(0x0A) && String(validating: response, as: UTF8.self) != nil,
        "the response is not one line of JSON: \(String(decoding: response, as: UTF8.self))")
}

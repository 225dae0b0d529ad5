import HTTPTypes
import HummingbirdCore
import MeshAPI
import Testing

@testable import MeshGateway

private struct EchoRoutes: RouteGroup {
    func register(in routes: inout Routes) {
        routes.add(.post, "/v1/echo/{name}/run", label: "echo", query: ["mode"], options: .body) {
            .json([$0["name"], String($0.query["mode"] ?? ""), String(decoding: $0.body, as: UTF8.self), $0.trace])
        }
        routes.add(.get, "/v1/echo/{name}/events", label: "echo") { request in
            .eventStream { try await $0.send("name", id: "1", json: [request["name"]]) }
        }
    }
}

@Suite("Route groups", .timeLimit(.minutes(10)))
struct RouteGroupTests {
    private static let ids = "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"

    @Test("an added route gets its parameters and body, behind the token and in the metrics")
    func added() async throws {
        try await GatewayFixture.run(routes: [EchoRoutes()]) { gateway async throws in
            let target = "/v1/echo/nlp.sum%20up/run?mode=a%26b"
            #expect(try await gateway.request("POST", target, body: [0x78]).body == #"["nlp.sum up","a&b","x",""]"#)
            #expect(try await gateway.request("POST", target, token: nil).status == 401)
            #expect(try await gateway.request("GET", target).headers["allow"] == "POST")
            #expect(try await gateway.request("POST", target + "&other=1").status == 400)
            #expect(gateway.metrics.text().contains(#"route="echo",status="200"} 1"#))
        }
    }

    @Test("an event stream ends with its handler, and HEAD leaves it out")
    func stream() async throws {
        try await GatewayFixture.run(routes: [EchoRoutes()]) { gateway async throws in
            let answer = try await gateway.request("GET", "/v1/echo/a%0Ab/events")
            #expect(answer.headers["content-type"] == "text/event-stream")
            #expect(answer.body == ": connected\n\nid: 1\nevent: name\ndata: [\"a\\nb\"]\n\n")
            #expect(try await gateway.request("HEAD", "/v1/echo/a/events").body.isEmpty)
        }
    }

    @Test(
        "an empty or undecodable segment matches no route, whatever the method",
        arguments: [
            "//v1/status", "/v1//status", "/v1/definitions/", "/v1/members//why", "/v1/definitions/%FF", "/v1/call",
        ])
    func segments(path: String) async throws {
        try await GatewayFixture.run { gateway async throws in
            for method in ["GET", "PUT"] {
                // An HTTP client would rewrite these paths.
                let heard = try await RawConnection.open(port: gateway.port) { peer in
                    try await peer.say(
                        "\(method) \(path) HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer \(GatewayFixture.token)\r\n\r\n"
                    )
                    return try await peer.hear(until: "}}")
                }
                #expect(heard.hasPrefix("HTTP/1.1 404 "))
                #expect(heard.contains(#""there is no \#(path)""#))
            }
        }
    }

    @Test(
        "a valid traceparent travels with the message, and an invalid one is ignored",
        arguments: [
            ("00-\(ids)-01", "00-\(ids)-01"), ("01-\(ids)-00-more", "00-\(ids)-00"), ("00-\(ids)-01-more", ""),
            ("ff-\(ids)-01", ""), ("00-\(ids.uppercased())-01", ""), ("00-\(ids)", ""), ("-", ""),
            ("00-\(String(repeating: "0", count: 32))-00f067aa0ba902b7-01", ""),
            ("00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01", ""),
        ])
    func trace(header: String, expected: String) async throws {
        try await GatewayFixture.run { gateway async throws in
            #expect(try await gateway.request("POST", "/v1/send/a", headers: ["traceparent": header]).status == 202)
            #expect(gateway.node.with { $0.sent.map(\.trace) } == [expected])
        }
    }
}

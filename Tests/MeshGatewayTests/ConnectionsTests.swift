import MeshAPI
import MeshGateway
import Testing

@Suite("Connection limit and callers that hang up", .timeLimit(.minutes(10)))
struct ConnectionsTests {
    private static let call =
        "POST /v1/call/a HTTP/1.1\r\nAuthorization: Bearer \(GatewayFixture.token)\r\nHost: x\r\n\r\n"

    @Test("at the limit health checks are answered, other requests get 503, and the other listener is not affected")
    func limit() async throws {
        var limits = HTTPGateway.Limits()
        limits.connectionsMax = 1
        try await GatewayFixture.run(limits: limits) { gateway async throws in
            let (held, release) = AsyncStream.makeStream(of: Void.self)
            gateway.node.with { $0.held = held }
            try await RawConnection.open(port: gateway.port) { peer in
                try await peer.say(Self.call)
                for await _ in gateway.node.called.stream { break }
                #expect(try await gateway.request("GET", "/healthz", token: nil).status == 200)
                #expect(try await gateway.request("GET", "/readyz", token: nil).status == 200)
                let refused = try await gateway.request("POST", "/v1/send/a", body: [0x31])
                #expect(refused.status == 503)
                #expect(refused.error?["accepted"] == "no")
                #expect(refused.error?["hint"]?.contains("--max-connections") == true)
                #expect(try await gateway.local("GET", "/v1/status").status == 200)
                release.finish()
                #expect(try await peer.hear(until: "}").hasPrefix("HTTP/1.1 200 "))
            }
        }
    }

    @Test("a silent connection over the limit is closed, which makes room for a health check")
    func silentSpare() async throws {
        var limits = HTTPGateway.Limits()
        limits.connectionsMax = 1
        limits.spareConnectionTimeout = .milliseconds(50)
        limits.idleTimeout = .seconds(3600)
        try await GatewayFixture.run(limits: limits) { gateway async throws in
            try await RawConnection.open(port: gateway.port) { first in
                try await first.say(Self.call)
                _ = try await first.hear(until: "}")
                #expect(try await RawConnection.open(port: gateway.port) { try await $0.hear() }.isEmpty)
            }
        }
    }

    @Test("the open file limit lowers the connection limit, and never raises it")
    func fileLimit() {
        var limits = HTTPGateway.Limits()
        limits.fit(openFilesMax: 1 << 20)
        #expect(limits.connectionsMax == 20_000)
        limits.fit(openFilesMax: 20_000)
        #expect(limits.connectionsMax == 11_808)
        limits.fit(openFilesMax: 1024)
        #expect(limits.connectionsMax == 256)
        #expect(limits.spareConnections == 32)
    }

    @Test("a caller that hangs up cancels its call")
    func hangUp() async throws {
        try await GatewayFixture.run { gateway async throws in
            let (held, release) = AsyncStream.makeStream(of: Void.self)
            defer { release.finish() }
            gateway.node.with { $0.held = held }
            try await RawConnection.open(port: gateway.port) { peer in
                try await peer.say(Self.call)
                for await _ in gateway.node.called.stream { break }
            }
            var cancelled = gateway.node.cancelled.stream.makeAsyncIterator()
            #expect(await cancelled.next(isolation: #isolation) != nil)
        }
    }

    @Test("a caller that closes only its sending half gets the whole response")
    func halfClose() async throws {
        try await GatewayFixture.run { gateway async throws in
            let (held, release) = AsyncStream.makeStream(of: Void.self)
            gateway.node.with { $0.held = held }
            let heard = try await RawConnection.open(port: gateway.port) { peer in
                try await peer.say(Self.call)
                try await peer.closeSendingHalf()
                // The gateway has seen the half-close once its probe arrives.
                #expect(try await peer.hear(until: "H") == "H")
                release.finish()
                return try await peer.hear()
            }
            #expect(heard.hasPrefix("HTTP/1.1 200 OK\r\n"))
            #expect(heard.hasSuffix(#"{"ok":true}"#))
        }
    }

    @Test("a reader that closes only its sending half keeps its stream")
    func halfClosedStream() async throws {
        try await GatewayFixture.run { gateway async throws in
            let heard = try await RawConnection.open(port: gateway.port) { peer in
                try await peer.say(Self.call.replacing("POST /v1/call/a", with: "GET /v1/events"))
                _ = try await peer.hear(until: ": connected")
                try await peer.closeSendingHalf()
                _ = try await peer.hear(until: ": keep-alive")
                gateway.node.tell(.user(name: "later", payload: [], origin: "one"))
                return try await peer.hear(until: "later")
            }
            #expect(heard.contains("later"))
        }
    }
}

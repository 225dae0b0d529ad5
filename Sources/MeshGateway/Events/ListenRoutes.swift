internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshMailboxes
internal import MeshPlacement
internal import NIOCore
internal import NIOPosix

/// An actor's events, as server-sent events.
package struct ListenRoutes: RouteGroup {
    private typealias Start = @Sendable (EventListener.Outlet) -> EventListener

    private static let listenersMax = 100_000

    private let mesh: any MeshClient
    private let feeds: ActorFeeds
    private let places = Permits(Self.listenersMax)

    package init(_ mesh: any MeshClient, _ source: any ActorEventSource) {
        self.mesh = mesh
        self.feeds = ActorFeeds(source: source)
    }

    package func register(in routes: inout Routes) {
        routes.add(.get, "/v1/events/**", label: "listen", teams: .ownActor, access: .work, query: ["after"]) {
            request in
            let start = try await request.hidingFaults { try await self.admit(request) }
            request.frame?.takeover = start
            let loop = request.connection?.channel.eventLoop ?? MultiThreadedEventLoopGroup.singleton.any()
            let timeout = (request.connection?.service.limits ?? HTTPGateway.Limits()).writeTimeout
            return .eventStream { try await Self.copy(from: start, to: &$0, on: loop, timeout: timeout) }
        }
    }

    private func admit(_ request: RoutedRequest) async throws -> Start {
        let path = try ActorPath(request["**"])
        guard !path.isReserved else { throw MeshError(.notFound, "the actors below /meshnode/ emit no events") }
        let position = try Self.position(of: request, at: path)
        try await self.mesh.awaitMesh()
        try self.mesh.require(.currentFormats, for: "the events of actors")
        _ = try self.mesh.allDefinitions.definition(ofActor: path)
        guard let place = self.places.take() else {
            throw MeshError(
                .overloaded, "this node serves \(Self.listenersMax) listeners of actors, which is its limit",
                hint: "use another node, or retry later", retryAfter: .seconds(5))
        }
        let (namespace, namespaces) = (request.caller.namespace, request.policy.namespaces)
        let isBrowser = request.caller.browser != nil
        return { [feeds] outlet in
            feeds.listen(
                to: path, after: position, at: outlet, holding: place, isBrowser: isBrowser, namespace: namespace
            ) {
                namespaces?.namespace(ofActor: path)
            }
        }
    }

    /// An `EventSource` that reconnects repeats its URL, so the header is newer than the parameter.
    private static func position(of request: RoutedRequest, at path: ActorPath) throws(MeshError) -> EventPosition? {
        let header = request.headers[.lastEventID].flatMap { $0.isEmpty ? nil : $0 }
        guard let text = header ?? request.value("after") else { return nil }
        guard let position = EventPosition(text, of: path) else {
            throw MeshError(
                .invalidArgument, "'\(printable(String(text.prefix(80))))' is not a position of \(path)",
                hint: "pass the id of one of its events, or the Meshnode-Position of one of its replies")
        }
        return position
    }

    /// For a request over HTTP, whose connection has a task anyway.
    private static func copy(from start: Start, to stream: inout EventStream, on loop: any EventLoop, timeout: Duration)
        async throws
    {
        // The listener limits the pieces that are not confirmed.
        let queue = MessageQueue(bytesMax: .max)
        let tooSlow = MeshError(.overloaded, "the listener is too slow")
        let listener = start(
            EventListener.Outlet(
                loop: loop, timeout: timeout, write: { queue.append($0.text) },
                close: { queue.finish(throwing: $0 ? tooSlow : nil) }))
        defer { listener.disconnect() }
        var unfinished: [UInt8] = []
        while case let pieces = try await queue.receive(), !pieces.isEmpty {
            for piece in pieces { unfinished += piece }
            // A comment may follow any write, so an event must not be written in parts.
            let lineFeed = UInt8(ascii: "\n")
            if let last = unfinished.indices.dropFirst().last(where: {
                unfinished[$0] == lineFeed && unfinished[$0 - 1] == lineFeed
            }) {
                let events = String(decoding: unfinished[...last], as: UTF8.self)
                unfinished = Array(unfinished[(last + 1)...])
                try await stream.write(events)
            }
            listener.confirm(pieces: pieces.count)
        }
    }
}

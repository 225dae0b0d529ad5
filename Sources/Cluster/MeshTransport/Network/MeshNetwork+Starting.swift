internal import Logging
internal import MeshCore
internal import MeshMembership
internal import NIOCore
internal import NIOPosix
internal import Synchronization

// Putting the parts together: sockets, loops, membership, streams.

extension MeshNetwork {
    func start(handler: any PeerHandler, on group: MultiThreadedEventLoopGroup) async throws -> Running {
        let gossipLoop = group.next()
        let streamLoop = group.next()
        let streamsBox = NIOLoopBoundBox<Streams?>.makeEmptyBox(valueType: Streams.self, eventLoop: streamLoop)
        let bind = self.configuration.bind
        let binding = try await Binding.bind(
            self.configuration.isBindDefault ? LocalAddresses.widening(bind) : bind, datagramLoop: gossipLoop,
            streamLoop: streamLoop
        ) { channel in
            // Before the streams exist, and when there are too many unknown ones, connections are refused.
            guard let connection = streamsBox.value?.accept(from: channel.remoteAddress) else { throw ChannelError.eof }
            do { try channel.pipeline.syncOperations.addHandler(connection) } catch {
                // Gone before it was looked at: nobody else would take it off the list of the unknown.
                connection.close(.broken)
                throw error
            }
        }
        do {
            let addresses = try await self.addresses(binding)
            let gossipBox = NIOLoopBoundBox<Gossip?>.makeEmptyBox(valueType: Gossip.self, eventLoop: gossipLoop)
            let streams = try await streamLoop.submit {
                let streams = self.makeStreams(addresses, streamLoop, handler, gossipBox)
                streamsBox.value = streams
                streams.keepTicking()
                return NIOLoopBound(streams, eventLoop: streamLoop)
            }.get()
            let gossip = try await gossipLoop.submit {
                let gossip = self.makeGossip(addresses, binding, streamLoop, streams)
                gossipBox.value = gossip
                try binding.datagrams.pipeline.syncOperations.addHandler(gossip)
                gossip.step(.wake)
                return NIOLoopBound(gossip, eventLoop: gossipLoop)
            }.get()
            return Running(
                group: group, gossipLoop: gossipLoop, streamLoop: streamLoop, gossip: gossip, streams: streams,
                binding: binding, addresses: addresses)
        } catch {
            try? await binding.datagrams.close()
            try? await binding.listener.close()
            throw error
        }
    }

    private func makeStreams(
        _ addresses: Addresses, _ loop: any EventLoop, _ handler: any PeerHandler, _ gossip: NIOLoopBoundBox<Gossip?>
    ) -> Streams {
        let gossipLoop = gossip.eventLoop
        let events = StreamEvents(
            opened: { id, boot, endpoint in
                self.forgetStranger(at: endpoint)
                gossipLoop.execute { gossip.value?.step(.streamOpened(id, boot: boot, endpoint: endpoint)) }
            },
            closed: { id, boot, refused in
                gossipLoop.execute { gossip.value?.step(.streamClosed(id, boot: boot, refused: refused)) }
            },
            released: { id, boot in gossipLoop.execute { gossip.value?.step(.streamReleased(id, boot: boot)) } },
            gossipFrame: { id, frame, done in
                gossipLoop.execute {
                    gossip.value?.receive(frame, from: id)
                    done()
                }
            },
            keyringFrame: { id, frame in self.keyFrameCame.yield((frame, id)) },
            lockedOut: { id, reason in
                self.lockedOut.withLock { out in
                    if reason == nil || out.count < Self.lockedOutMax { out[id] = reason }
                }
            })
        let context = StreamContext(
            identity: self.configuration.identity, cluster: self.configuration.cluster,
            keys: self.state.withLock { $0.keys },
            hello: Hello(boot: self.configuration.boot, endpoint: addresses.held))
        return Streams(
            context: context, outboxes: self.outboxes, loop: loop, directory: self.directory, handler: handler,
            admission: self.admission, events: events, refusals: self.refusals, logger: self.logger)
    }

    private func makeGossip(
        _ addresses: Addresses, _ binding: Binding, _ streamLoop: any EventLoop, _ streams: NIOLoopBound<Streams>
    ) -> Gossip {
        let membership = Membership(
            local: self.description(at: addresses.advertised, tags: self.configuration.tags),
            configuration: self.configuration.membership, seed: self.configuration.seed, at: .now())
        let outlet = Gossip.Outlet(
            stream: { node, endpoint, bytes in
                // A full queue loses the frame, as the network might have; the membership tries again.
                let frame = PeerFrame(kind: .membership, body: bytes)
                // Also if others wait there already: they may be waiting for the next dial, which this one need not.
                if case .full = self.outboxes.offer([frame], to: node) { return }
                streamLoop.execute { streams.value.flush(node, at: endpoint) }
            },
            neighbours: { nodes in streamLoop.execute { streams.value.keep(nodes) } },
            event: { self.hub.publish($0) })
        return Gossip(
            engine: GossipEngine(
                membership: membership, cluster: self.configuration.cluster, keys: self.state.withLock { $0.keys }),
            channel: binding.datagrams, family: binding.family, directory: self.directory, outlet: outlet,
            diagnosis: self.makeDiagnosis(on: binding.datagrams.eventLoop),
            refusals: self.refusals)
    }

    func description(at endpoint: Endpoint, tags: [Label]) -> MemberDescription {
        MemberDescription(
            id: self.localID, boot: self.configuration.boot, endpoint: endpoint, name: self.configuration.name,
            zone: self.configuration.zone, version: self.configuration.version, tags: tags)
    }

    /// A node with members keeps the address of its last boot even if the machine lacks it, as before a VPN is up.
    private func addresses(_ binding: Binding) async throws -> Addresses {
        let bound = binding.bound
        let held = try await self.advertised(binding)
        let last = self.configuration.advertise == nil && bound.isUnspecified ? self.configuration.lastAddress : nil
        return Addresses(
            bound: bound, advertised: last.flatMap(LocalAddresses(bound: bound).usable) ?? held, held: held)
    }

    private func advertised(_ binding: Binding) async throws -> Endpoint {
        let bound = binding.bound
        let isIPv6 = binding.family == .inet6
        guard let name = self.configuration.advertise else {
            self.warnIfLoopback(bound, of: self.configuration.bind)
            guard bound.isUnspecified else { return bound }
            let local = LocalAddresses(bound: bound)
            return self.configuration.lastAddress.flatMap(local.held) ?? local.initial
        }
        let candidates = try await Resolver.resolveOwn(name).filter { isIPv6 || $0.ipv4 != nil }
        guard let chosen = candidates.first(where: { !$0.isUnspecified }) else {
            let given = name.port == 0 ? name.host : name.description
            throw TransportError(
                .cannotAdvertise,
                "other nodes cannot reach this node at '\(given)': advertise an address that they can use")
        }
        self.warnIfLoopback(chosen, of: name)
        return name.port == 0 ? chosen.with(port: bound.port) : chosen
    }

    private func warnIfLoopback(_ address: Endpoint, of name: HostAndPort) {
        guard address.isLoopback, !name.asksForLoopback else { return }
        self.logger.warning(
            "the advertised name resolves only to loopback, where no other machine can reach this node",
            metadata: [
                "name": "\(name.host)", "address": "\(address)",
                "hint": "give --advertise an IP address, or correct the name in /etc/hosts",
            ])
    }
}

extension Endpoint {
    /// Before anything is bound.
    static let nowhere = Endpoint(ipv4: 0, port: 0)
}

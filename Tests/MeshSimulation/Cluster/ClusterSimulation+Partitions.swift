internal import MeshCapabilities
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
internal import MeshRuntime

/// What nodes say to each other beside consensus, as on the wire.
enum NodeMessage: Sendable {
    case partition([UInt8], number: UInt64)
    /// Sent together, and so they come.
    case hosting([[UInt8]])
    case placement([UInt8])
    case drain
}

/// What a daemon does for the leaders of its partitions, and what it says to others for them.
extension ClusterSimulation {
    /// Does what the leads of a node want. What can be answered at once goes into `inputs`, and joins the shard's turn.
    mutating func serve(
        _ outputs: [(group: GroupID, output: PartitionOutput)], _ process: ClusterProcess, on host: Int,
        into inputs: inout [PartitionShard.Input]
    ) {
        for (group, output) in outputs {
            switch output {
            case .answer(let requester, let answer): self.answer(requester, answer, process, from: host)
            case .run(let order, let target):
                self.counters.partitionTurns += 1
                if self.scenario.hasMethods { self.ordered(order, of: group, on: target.node, by: process) }
                if self.kinds.isInline(order.path) {
                    inputs.append(.request(group, process.turns.runInline(order, of: group, wall: self.wall)))
                } else {
                    let frames =
                        target.node == process.id
                        ? [.run(order, keys: nil)] : HostFrame.frames(for: order, pieceBytesMax: 1)
                    self.send(frames, of: group, to: target.node, from: process)
                }
            case .release(let id, let path, _) where self.kinds.isInline(path): process.turns.release(id, of: group)
            case .release(let id, let path, let target):
                self.send([.release(id, path)], of: group, to: target.node, from: process)
            case .check(let id, let path, let order, let target):
                self.send([.check(id, path, order: order)], of: group, to: target.node, from: process)
            case .page(let id, let path, let page, let target):
                self.send([.page(id, path, page)], of: group, to: target.node, from: process)
            case .place(let query):
                let ledger = Ledger(query.path)
                let placement = ledger?.placement ?? ChainActor(query.path)?.placement ?? ActorPlacement()
                self.step(placer: .ask(query, placement, group, isPooled: ledger != nil), process)
            case .deliver(let delivery, let destination, let isUnheard):
                self.route(.deliver(delivery, to: destination, isUnheard: isUnheard), of: destination, on: host)
            case .deliveryAnswer(let answer, let route): self.answer(answer, to: route, process, from: host)
            case .drained: self.drained(group, process)
            case .declined: preconditionFailure("the simulator never asks for a handover that may be declined")
            case .noted(let note): self.announce(note, of: group, on: host)
            case .events: break
            }
        }
    }

    // MARK: Between nodes

    mutating func tell(
        _ frame: PartitionFrame, number: UInt64, to node: NodeID, from host: Int,
        within waitLimit: Duration = .seconds(3_600)
    ) {
        self.tell(
            .partition(frame.encoded(at: self.moment(on: host).wall), number: number), to: node, from: host,
            within: waitLimit)
    }

    /// Over a stream, so nothing comes twice; what is lost is lost with its connection. Faults reorder it all the same, as no stream does.
    mutating func tell(
        _ message: NodeMessage, to node: NodeID, from host: Int, within waitLimit: Duration = .seconds(3_600)
    ) {
        guard let process = self.hosts[host].process, let target = self.places[node] else { return }
        guard target != host else {
            let delay = self.random.duration(in: .microseconds(1)...(.microseconds(20)))
            return self.queue.schedule(.message(to: target, message, for: node, from: process.id), at: self.now + delay)
        }
        // No handshake succeeds with a node that runs on an old copy of its disk.
        guard !self.checks.isRolledBack(host), !self.checks.isRolledBack(target),
            let time = self.arrival(from: host, to: target),
            time <= self.now + waitLimit
        else { return }
        self.queue.schedule(.message(to: target, message, for: node, from: process.id), at: time)
    }

    mutating func receive(_ message: NodeMessage, for node: NodeID, from sender: NodeID, on host: Int) {
        guard let process = self.hosts[host].process, process.id == node else { return }
        do throws(WireError) {
            // In the codec a deadline is what is left of it: a try that comes late still has its time.
            let wall = self.moment(on: host).wall
            if process.pausedUntil != nil, try !message.isForShard(at: wall) {
                return process.held.append(.message(to: host, message, for: node, from: sender))
            }
            switch message {
            case .partition(let bytes, let number):
                self.receive(try PartitionFrame(decoding: bytes, at: wall), number, from: sender, on: host)
            case .hosting(let frames):
                for bytes in frames {
                    let (partition, frame) = try HostFrame.decode(bytes)
                    self.receive(frame, of: partition.group, from: sender, process)
                }
            case .placement(let bytes):
                let frame = try PlacementFrame(decoding: bytes)
                self.step(controller: .frame(frame, from: sender, process.meta.authority), process)
            case .drain: self.drainPrograms(of: process)
            }
        } catch { self.checks.undecodable(on: host, at: self.now) }
    }
}

extension NodeMessage {
    /// While a process is stopped it waits in a shard's queue, and may be the first thing that the shard sees.
    fileprivate func isForShard(at wall: UInt64) throws(WireError) -> Bool {
        guard case .partition(let bytes, _) = self else { return false }
        switch try PartitionFrame(decoding: bytes, at: wall) {
        case .message, .openSession, .delivery: return true
        case .answer, .relay, .deliveryAnswer: return false
        }
    }
}

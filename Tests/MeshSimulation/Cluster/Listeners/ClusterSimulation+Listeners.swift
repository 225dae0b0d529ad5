internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// The listeners of ledgers, with the production followers and registrations. News is lost and reordered.
struct Listening {
    /// One process of a node.
    struct Place: Hashable, Sendable {
        var host: Int
        var life: UInt32
    }

    struct Key: Hashable, Sendable {
        var place: Place
        var ledger: Ledger
    }

    struct Feed {
        var number: Int
        /// A listener is the number of its connection.
        var follower: EventFollower<Int>
        var live: [Int] = []
    }

    struct Listener {
        var ledger: Ledger
        var connection: (number: Int, key: Key, feed: Int)?
        var position: EventPosition?
        var items: [ListenerItem] = []
    }

    enum Event: Sendable {
        case look(listener: Int)
        case read(Key, feed: Int, after: UInt64?)
        /// The leader's disk is to have this entry before it is read.
        case answer(Key, feed: Int, after: UInt64?, leader: Place, applied: LogIndex)
        case renew(Key, feed: Int)
        case input(Key, feed: Int?, EventFollower<Int>.Input)
    }

    var listeners = (0..<18).map { Listener(ledger: Ledger.all[$0 % Ledger.all.count]) }
    var feeds: [Key: Feed] = [:]
    var registrations: [Place: [GroupID: EventRegistrations]] = [:]
    var replies: [(ledger: Ledger, entry: Int, position: EventPosition)] = []
    var lastNumber = 0
}

extension ClusterSimulation {
    private func place(_ host: Int) -> Listening.Place? {
        self.hosts[host].process.map { Listening.Place(host: host, life: $0.life) }
    }

    private mutating func soon(_ event: Listening.Event, within delay: Duration = .milliseconds(2)) {
        self.queue.schedule(.listening(event), at: self.now + self.random.duration(in: .microseconds(20)...delay))
    }

    mutating func beginListening() {
        guard self.scenario.hasListeners else { return }
        for listener in self.listening.listeners.indices { self.soon(.look(listener: listener), within: .seconds(4)) }
    }

    mutating func happened(_ event: Listening.Event) {
        switch event {
        case .look(let listener): self.look(after: listener)
        case .read(let key, let feed, let number): self.register(key, feed, after: number)
        case .answer(let key, let feed, let number, let leader, let applied):
            self.answer(key, feed, after: number, at: leader, applied: applied)
        case .renew(let key, let feed): self.renew(key, feed)
        case .input(let key, let feed, let input):
            if self.isOpen(key, feed ?? self.listening.feeds[key]?.number ?? 0) { self.step(key, input) }
        }
    }

    // MARK: Listeners

    private func isOpen(_ key: Listening.Key, _ feed: Int) -> Bool {
        self.place(key.place.host) == key.place && self.listening.feeds[key]?.number == feed
    }

    /// A listener goes offline now and then, and comes back at any node.
    private mutating func look(after index: Int) {
        let listener = self.listening.listeners[index]
        if let (_, key, feed) = listener.connection, self.isOpen(key, feed) {
            guard self.now < self.scenario.healAt, self.random.below(16) == 0 else {
                return self.soon(.look(listener: index), within: .milliseconds(400))
            }
            self.listening.listeners[index].connection = nil
            if !self.listening.listeners.contains(where: { $0.connection?.feed == feed }) {
                self.listening.feeds[key] = nil
            }
            return self.soon(.look(listener: index), within: .seconds(2))
        }
        self.soon(.look(listener: index), within: .milliseconds(400))
        guard let place = self.place(self.random.below(self.hosts.count)) else { return }
        let key = Listening.Key(place: place, ledger: listener.ledger)
        self.listening.lastNumber += 1
        let number = self.listening.lastNumber
        if self.listening.feeds[key] == nil {
            let follower = EventFollower<Int>(planted: Planted(self.scenario.partitionFlaw))
            self.listening.feeds[key] = Listening.Feed(number: number, follower: follower)
            self.soon(.renew(key, feed: number), within: .milliseconds(500))
        }
        self.listening.listeners[index].connection = (number, key, self.listening.feeds[key]?.number ?? number)
        self.step(key, .attach(number, after: listener.position))
    }

    private mutating func step(_ key: Listening.Key, _ input: EventFollower<Int>.Input) {
        guard let feed = self.listening.feeds[key]?.number else { return }
        var effects: [EventFollower<Int>.Effect] = []
        self.listening.feeds[key]?.follower.step(input, into: &effects)
        for effect in effects {
            switch effect {
            case .read(let number): self.soon(.read(key, feed: feed, after: number))
            case .broadcast(let items): self.give(items, to: self.listening.feeds[key]?.live ?? [])
            case .tell(let connections, let items, nil):
                self.give(items, to: connections)
                self.listening.feeds[key]?.live += connections
            case .tell(let connections, let items, let position?):
                self.give(items, to: connections)
                for number in connections {
                    self.soon(.input(key, feed: feed, .resume(number, after: position)), within: .milliseconds(20))
                }
            }
        }
    }

    private mutating func give(_ items: [ListenerItem], to connections: [Int]) {
        for index in self.listening.listeners.indices {
            guard connections.contains(self.listening.listeners[index].connection?.number ?? 0) else { continue }
            self.listening.listeners[index].items += items
            for item in items {
                switch item {
                case .ready(let position), .event(_, let position?), .gap(_, let position):
                    self.listening.listeners[index].position = position
                case .event(_, nil): break
                }
            }
        }
    }

    // MARK: Leaders

    /// Stands in for a confirmed leader: no replica has seen a later term.
    private func leader(of group: GroupID) -> (place: Listening.Place, applied: LogIndex)? {
        let replicas = self.hosts.indices.compactMap { host in
            self.hosts[host].process?.raft(of: group) {
                (host: host, term: $0.term, isReady: $0.isReady, applied: $0.applied)
            }
        }
        let term = replicas.map(\.term).max()
        guard let leader = replicas.first(where: { $0.isReady && $0.term == term }), self.isRunning(leader.host) else {
            return nil
        }
        return self.place(leader.host).map { ($0, leader.applied) }
    }

    private mutating func register(_ key: Listening.Key, _ feed: Int, after number: UInt64?) {
        let group = self.placement.partition(of: key.ledger.path).group
        guard self.isOpen(key, feed), let node = self.hosts[key.place.host].process?.id else { return }
        guard let (leader, applied) = self.leader(of: group), let process = self.hosts[leader.host].process else {
            return self.soon(.read(key, feed: feed, after: number), within: .milliseconds(200))
        }
        let now = self.moment(on: leader.host).now
        self.listening.registrations[leader, default: [:]][group, default: EventRegistrations()]
            .register(node, for: key.ledger.path, at: now)
        self.submit(.write(group, then: {}), process.executor(of: group), on: leader.host)
        self.soon(.answer(key, feed: feed, after: number, leader: leader, applied: applied))
    }

    private mutating func answer(
        _ key: Listening.Key, _ feed: Int, after number: UInt64?, at leader: Listening.Place, applied: LogIndex
    ) {
        let (path, group) = (key.ledger.path, self.placement.partition(of: key.ledger.path).group)
        guard self.place(leader.host) == leader, let image = self.hosts[leader.host].disk.image(of: group),
            let incarnation = self.hosts[leader.host].process?.raft(of: group, { $0.incarnation })
        else { return self.soon(.read(key, feed: feed, after: number)) }
        guard image.applied >= applied else {
            return self.soon(
                .answer(key, feed: feed, after: number, leader: leader, applied: applied), within: .milliseconds(20))
        }
        let answers = EventPage.Reading.reads(of: path).map(image.machine.read)
        guard let reading = try? EventPage.Reading(of: path, answers, in: incarnation),
            let page = try? EventPage(
                decoding: reading.page(with: reading.rows(after: number).map(image.machine.read) ?? [], after: number)
                    .encoded())
        else { return self.checks.undecodable(on: leader.host, at: self.now) }
        self.listening.registrations[leader]?[group]?.advance(path, to: page.head)
        // News overtakes a slow answer.
        self.soon(.input(key, feed: feed, .page(page)), within: .milliseconds(30))
    }

    private mutating func renew(_ key: Listening.Key, _ feed: Int) {
        guard self.isOpen(key, feed), let node = self.hosts[key.place.host].process?.id else { return }
        self.soon(.renew(key, feed: feed), within: .seconds(1))
        let group = self.placement.partition(of: key.ledger.path).group
        guard let (leader, _) = self.leader(of: group) else { return }
        let now = self.moment(on: leader.host).now
        let news = self.listening.registrations[leader]?[group]?.renew(node, for: key.ledger.path, at: now)
        self.soon(.input(key, feed: feed, .news(news ?? .unregistered)))
    }

    mutating func forgetFollowers(of group: GroupID, on host: Int) {
        if self.scenario.hasListeners, let place = self.place(host) {
            self.listening.registrations[place]?[group] = nil
        }
    }

    mutating func announce(_ note: LeadNote, of group: GroupID, on host: Int) {
        guard case .emitted(let path, let batch) = note, let ledger = Ledger(path), let leader = self.place(host) else {
            return
        }
        for node in self.listening.registrations[leader]?[group]?.advance(path, to: batch.end) ?? [] {
            guard let place = self.places[node].flatMap({ self.place($0) }), self.random.below(16) != 0 else {
                continue
            }
            guard let news = try? EventNews.decode(EventNews.encode([(path, .batch(batch))])).first?.news else {
                return self.checks.undecodable(on: host, at: self.now)
            }
            self.soon(
                .input(Listening.Key(place: place, ledger: ledger), feed: nil, .news(news)), within: .microseconds(300))
        }
    }

    // MARK: Checks

    mutating func note(reply body: [UInt8], at position: EventPosition, to attempt: UInt64) {
        guard self.scenario.hasListeners,
            let operation = self.attempts[attempt].flatMap({ self.clients[$0.client].operation }),
            operation.attempt == attempt, let call = operation.ledgerCall, let entry = Int(digits: body)
        else { return }
        self.listening.replies.append((call.ledger, entry, position))
    }

    mutating func checkListeners(heads: [Int]) {
        guard self.scenario.hasListeners else { return }
        self.run(until: self.now + .seconds(5))
        let (listening, book) = (self.listening, self.ledgers.book)
        self.watchLedgers { _ throws(LedgerWatch.Finding) in
            for (ledger, head) in zip(Ledger.all, heads) {
                let model = ListenerModel(of: ledger, head: head, in: book)
                for listener in listening.listeners where listener.ledger == ledger { try model.check(listener.items) }
                for reply in listening.replies where reply.ledger == ledger {
                    try model.check(replyOf: reply.entry, at: reply.position)
                }
            }
        }
        for item in listening.listeners.flatMap(\.items) {
            switch item {
            case .ready: self.counters.listenerConnections += 1
            case .event: self.counters.listenerEvents += 1
            case .gap: self.counters.listenerGaps += 1
            }
        }
    }
}

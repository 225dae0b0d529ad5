package import MeshAPI
package import MeshCore
package import MeshMailboxes
internal import Synchronization

extension Runtime: ActorData {
    private static let leaderTimeout = Duration.seconds(15)
    private static let statePageBytes = 1 << 20
    /// After the first, a page that has some actors ends. After the second, one without any fails.
    private static let statePageTime = (soft: Duration.seconds(2), hard: Duration.seconds(25))
    private static let largeStateTriesMax = 5
    /// A frame between nodes has room for as many pieces, and for their refusals.
    private static let importFrame = (count: 4_096, bytes: 1 << 20)

    // MARK: Listing

    /// `next` is always a listed path, since the caller may have no right to the paths that the scan passes over.
    package func states(_ query: StateQuery) async throws -> (actors: [ListedState], next: String?) {
        try await self.requireActorData("lists of states")
        let began = MonotonicClock.now
        var (actors, bytes, rest): ([ListedState], Int, StateQuery) = ([], 0, query)
        while true {
            rest.limit = query.limit - actors.count
            let listing = try await self.listing(rest)
            for listed in listing.actors {
                guard actors.count < query.limit, bytes < Self.statePageBytes else {
                    return (actors, actors.last?.path.description)
                }
                guard let actor = listed.state.isEmpty ? try await self.largeState(of: listed.path) : listed else {
                    continue
                }
                actors.append(actor)
                bytes += actor.byteCount
            }
            guard let end = listing.end else { return (actors, nil) }
            let spent = MonotonicClock.now - began
            if actors.count == query.limit || bytes >= Self.statePageBytes || spent > Self.statePageTime.soft,
                let last = actors.last
            {
                return (actors, last.path.description)
            }
            guard spent < Self.statePageTime.hard else {
                throw MeshError(
                    .deadlineExceeded, "the listing has passed over too many actors that do not match",
                    hint: "use a pattern with more segments before its first *")
            }
            rest.after = end
        }
    }

    /// Paths are spread evenly, so each leader is asked for a little more than its share.
    private func listing(_ query: StateQuery) async throws -> StateListing {
        let count = self.placement.partitions
        let listings = try await self.atLeaders(of: (0..<count).map { Partition(index: UInt16($0)) }) { node, led in
            var share = query
            share.limit = min(query.limit, 5 * query.limit * led.count / (4 * count) + 16)
            return try StateListing(decoding: await self.ask(node, .states(share, partitions: led.map(\.index))))
        }
        // Beyond the end of one listing, the actors of the others are not known to be next.
        let end = listings.compactMap(\.end).min()
        let actors = listings.flatMap(\.actors).filter { $0.path.description <= end ?? "\u{7F}" }
        return StateListing(actors: actors.sorted { $0.path < $1.path }, end: end)
    }

    /// Nil if the actor is gone.
    private func largeState(of path: ActorPath) async throws -> ListedState? {
        for _ in 0..<Self.largeStateTriesMax {
            var whole: ListedState?
            while true {
                let request = ActorDataService.Request.slice(path: path.description, offset: whole?.state.count ?? 0)
                let slice = try StateListing(decoding: await self.ask(leaderOf: path, request))
                guard let part = slice.actors.first else { return nil }
                guard whole?.version ?? part.version == part.version else { break }
                if whole == nil { whole = part } else { whole?.state += part.state }
                if slice.end == nil { return whole }
            }
        }
        throw MeshError(
            .overloaded, "the state of \(path) is large, and has changed during each read", retryAfter: .seconds(1))
    }

    // MARK: One actor

    package func exists(_ path: ActorPath) async throws -> Bool {
        try await self.requireActorData("questions about an actor's existence")
        return try JSON.decode(from: await self.ask(leaderOf: path, .exists(path: path.description)))
    }

    package func tables(of path: ActorPath) async throws -> [String] {
        try await self.awaitMesh()
        guard self.supports(.currentFormats) else { return [] }
        return try JSON.decode(from: await self.ask(leaderOf: path, .tables(path: path.description)))
    }

    package func rows(of path: ActorPath, table: String, after: RowKey?, limit: Int) async throws -> [UInt8] {
        try await self.requireActorData("tables")
        return try await self.ask(
            leaderOf: path, .rows(path: path.description, table: table, after: after?.encoded(), limit: limit))
    }

    // MARK: Export and import

    package func export(prefix: String, partition: Int, after: String) async throws -> [UInt8] {
        try await self.requireActorData("exports by partition")
        guard 0..<self.placement.partitions ~= partition else {
            throw MeshError(.invalidArgument, "the mesh has \(self.placement.partitions) partitions")
        }
        let index = UInt16(partition)
        return try await self.ask(
            leaderOf: Partition(index: index), .export(prefix: prefix, partition: index, after: after))
    }

    package func importActors(_ pieces: [[UInt8]]) async throws -> ImportResult {
        try await self.requireActorData("imports")
        var result = ImportResult()
        var places: [Partition: [Int]] = [:]
        var paths: [Int: String] = [:]
        for (index, piece) in pieces.enumerated() {
            do throws(JSONFields.Mistake) {
                guard piece.count <= ImportResult.pieceBytesMax else {
                    throw JSONFields.Mistake("it has more than \(Human.bytes(ImportResult.pieceBytesMax)) in one part")
                }
                var fields = try JSONFields(piece, of: "the actor")
                let path = try fields.path("path", of: "the actor")
                places[self.placement.partition(of: path), default: []].append(index)
                paths[index] = path.description
            } catch { result.refused.append(ImportResult.Refused(index: index, reason: error.description)) }
        }
        let existing = try await self.existing(among: paths, at: places)
        let asked = Mutex<Set<Partition>>([])
        let answers = try await self.atLeaders(of: Array(places.keys)) { [places] node, led in
            let repeated = asked.withLock { asked in led.filter { !asked.insert($0).inserted } }
            var answer = try await self.send(pieces, at: led.flatMap { places[$0] ?? [] }[...], to: node)
            // A leader that gave no answer may have stored these, so they count as imported.
            let stored = Set(repeated.flatMap { places[$0] ?? [] }).subtracting(existing)
            answer.present.removeAll(where: stored.contains)
            return answer
        }
        result.present = answers.flatMap(\.present).sorted()
        result.refused = (result.refused + answers.flatMap(\.refused)).sorted { $0.index < $1.index }
        return result
    }

    /// The indexes of the actors that exist. After a leader is lost, nothing else tells them from those that it imported.
    private func existing(among paths: [Int: String], at places: [Partition: [Int]]) async throws -> [Int] {
        try await self.atLeaders(of: Array(places.keys)) { node, led -> [Int] in
            let indexes = led.flatMap { places[$0] ?? [] }
            var found: [Int] = []
            for start in stride(from: 0, to: indexes.count, by: ActorImport.waveMax) {
                let some = indexes[start...].prefix(ActorImport.waveMax)
                let answer = try await self.ask(node, .existing(paths: some.compactMap { paths[$0] }))
                found += zip(some, try JSON.decode([Bool].self, from: answer)).filter(\.1).map(\.0)
            }
            return found
        }.flatMap(\.self)
    }

    private func send(_ pieces: [[UInt8]], at indexes: ArraySlice<Int>, to node: NodeID) async throws -> ImportResult {
        var (result, rest) = (ImportResult(), indexes)
        while !rest.isEmpty {
            var (frame, taken): ([UInt8], [Int]) = ([], [])
            while let index = rest.first,
                taken.isEmpty
                    || taken.count < Self.importFrame.count
                        && frame.count + pieces[index].count < Self.importFrame.bytes
            {
                frame.append(UInt8(ascii: taken.isEmpty ? "[" : ","))
                frame += pieces[index]
                taken.append(rest.removeFirst())
            }
            result.add(try JSON.decode(from: await self.ask(node, bytes: frame + "]".utf8)), indexes: taken)
        }
        return result
    }

    // MARK: Leaders

    private func requireActorData(_ subject: String) async throws {
        try await self.awaitMesh()
        try self.require(.currentFormats, for: subject)
    }

    private func ask(leaderOf path: ActorPath, _ request: ActorDataService.Request) async throws -> [UInt8] {
        try self.refuseDataOfSystemActor(at: path)
        return try await self.ask(leaderOf: self.placement.partition(of: path), request)
    }

    private func ask(leaderOf partition: Partition, _ request: ActorDataService.Request) async throws -> [UInt8] {
        try await self.atLeaders(of: [partition]) { node, _ in try await self.ask(node, request) }[0]
    }

    private func ask(_ node: NodeID, _ request: ActorDataService.Request) async throws -> [UInt8] {
        try await self.ask(node, bytes: JSON.encode(request))
    }

    private func ask(_ node: NodeID, bytes: [UInt8]) async throws -> [UInt8] {
        let answer = try await self.request(
            bytes, of: ActorDataService.serviceName, on: node, timeout: Self.leaderTimeout * 2)
        return try ServiceAnswer(decoding: answer).result.get()
    }

    /// Calls `ask` once for each node with the partitions that it leads, and again for those whose leader was changing.
    private func atLeaders<Answer: Sendable>(
        of partitions: [Partition], _ ask: @escaping @Sendable (NodeID, [Partition]) async throws -> Answer
    ) async throws -> [Answer] {
        let deadline = MonotonicClock.now + Self.leaderTimeout
        var (missing, answers): ([Partition], [Answer]) = (partitions.sorted(), [])
        // A node knows the leaders of the partitions that it has replicas of.
        var leaders = Dictionary(grouping: missing) { self.partitions.surroundings.service(of: $0)?.leader(of: $0) }
        for attempt in 0... {
            missing = leaders[nil] ?? []
            try await withThrowingTaskGroup(of: ([Partition], Answer?).self) { group in
                for case (let node?, let led) in leaders {
                    group.addTask {
                        var answer: Answer?
                        do { answer = try await ask(node, led) } catch let error as MeshError
                            where error.code == .unavailable
                        {}
                        return (led, answer)
                    }
                }
                for try await (led, answer) in group {
                    if let answer { answers.append(answer) } else { missing += led }
                }
            }
            if missing.isEmpty { return answers }
            guard MonotonicClock.now < deadline else { break }
            if attempt > 0 { try await Task.sleep(for: .milliseconds(100)) }
            let known = await self.partitionStatuses().known
            leaders = Dictionary(grouping: missing) { known[Int($0.index)].leader }
        }
        throw MeshError(
            .unavailable, "\(counted(missing.count, "partition has", "partitions have")) no leader that answers",
            hint: "check them with 'meshnode partitions --lacking'", retryAfter: .seconds(1))
    }
}

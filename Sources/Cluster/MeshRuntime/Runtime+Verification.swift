public import MeshAPI
internal import MeshCore
internal import MeshMembership

/// A member that wants to compare.
struct DigestQuestion: Sendable {
    var node: NodeID
    var number: UInt64
    var skipped: Set<Partition>
}

extension Runtime {
    private static let verificationRounds = 10
    private static let verificationPause = Duration.milliseconds(300)
    /// For one node to read the states of all of its replicas, which only its disk limits. The wait for a member ends
    /// earlier if that fails.
    private static let verificationTimeout = Duration.seconds(3_600)

    /// Compares what the replicas of each partition have on their disks. Those that have not applied the same are looked at
    /// again, for entries reach followers a moment after the leader.
    public func verifyPartitions() async -> VerificationView {
        var decided: [Int: VerificationView.Partition] = [:]
        var last = VerificationView(partitions: [], missing: [])
        let holders = await self.partitionStatuses().known.map { Set($0.replicas.filter(\.isVoter).map(\.node)) }
        for round in 0..<Self.verificationRounds {
            if round > 0 { try? await Task.sleep(for: Self.verificationPause) }
            // Reading a large partition again would also make the nodes reach a busy one at different entries.
            let skipped = self.supports(.currentFormats) ? decided.keys.map { Partition(index: UInt16($0)) } : []
            last = await self.compareReplicas(on: holders, skipping: Set(skipped))
            for partition in last.partitions where partition.state != "moving" {
                decided[partition.partition] = decided[partition.partition] ?? partition
            }
            if last.partitions.allSatisfy({ decided[$0.partition] != nil }) { break }
        }
        last.partitions = last.partitions.map { decided[$0.partition] ?? $0 }
        // Who has replicas, as their leaders say, and is no member that could be asked.
        let absent = Set(holders.joined()).subtracting(self.directory.placeable).subtracting([self.directory.localID])
        last.missing = Set(last.missing).union(absent.map { self.name(of: $0) }).sorted()
        return last
    }

    /// One after the other: each reads all that is on the disk.
    func answerDigestQuestions() async {
        for await question in self.digestQuestions.stream {
            let body = DigestListing(digests: await self.partitions.digests(skipping: question.skipped)).encoded()
            _ = self.transmit(
                PeerFrame(kind: .answer, correlation: question.number, body: body), to: question.node)
        }
    }

    /// - Parameter holders: of each partition, who has a replica of it.
    private func compareReplicas(on holders: [Set<NodeID>], skipping skipped: Set<Partition>) async -> VerificationView
    {
        let local = self.directory.localID
        let partitions = self.partitions
        let deadline = MonotonicClock.now + Self.verificationTimeout
        return await withTaskGroup(of: (NodeID, [StateDigest]?).self) { group in
            group.addTask {
                let digests = await partitions.digests(skipping: skipped)
                return (local, digests)
            }
            for peer in self.possibleHolders where peer != local {
                group.addTask {
                    let body = await self.ask(peer, .digests(skipping: skipped), deadline: deadline)
                    return (peer, body.flatMap { try? DigestListing(decoding: $0).digests })
                }
            }
            var replicas: [Int: [VerificationView.Replica]] = [:]
            var missing: [String] = []
            var answered: Set<NodeID> = []
            for await (node, digests) in group {
                let name = self.name(of: node)
                if digests == nil { missing.append(name) } else { answered.insert(node) }
                for digest in digests ?? [] {
                    replicas[Int(digest.partition.index), default: []].append(
                        VerificationView.Replica(
                            node: name, applied: digest.applied, digest: hexadecimal(digest.digest)))
                }
            }
            let views = (0..<partitions.configuration.placement.partitions).map { index in
                VerificationView.Partition(
                    partition: index, replicas: replicas[index] ?? [],
                    // One that goes on while it is read is left out.
                    isWhole: replicas[index]?.count ?? 0 >= holders[index].intersection(answered).count)
            }
            return VerificationView(partitions: views, missing: missing.sorted())
        }
    }
}

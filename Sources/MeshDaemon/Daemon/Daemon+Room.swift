internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshKnowledge
internal import MeshRuntime
internal import MeshStorage

// What the node does when its disk or its memory runs low.

extension Daemon {
    private static let memoryInterval = Duration.seconds(1)

    /// While little room is left, on the disk or in memory, no new work is taken. Idle caches go before that.
    func watchRoom() async {
        let (lows, whenLow) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        await withDiscardingTaskGroup { group in
            group.addTask { for await _ in lows { await self.dropCaches() } }
            let reading = MemoryReading()
            var memoryDue = ContinuousClock.now
            while !Task.isCancelled {
                var memory = HostReading.Room?.none
                if .now >= memoryDue {
                    memoryDue = .now + Self.memoryInterval
                    memory = reading.room
                }
                self.lookAtRoom(memory)
                if self.room.isDiskLow { whenLow.yield() }
                try? await Task.sleep(for: self.room.lookInterval)
            }
        }
    }

    private func lookAtRoom(_ memory: HostReading.Room?) {
        if let memory { Extractor.note(freeBytes: memory.freeBytes) }
        let changes = self.room.look(memory, mergeBytes: self.storage.surveyCompactions())
        self.refuseMessagesIfFull()
        for kind in changes { self.tell(of: kind, isShort: self.room.short.contains(kind)) }
    }

    func refuseMessagesIfFull() {
        let ofMember = self.fullMembers.refusal
        // What is not kept needs no disk.
        self.runtime.refuseMessages(
            because: self.room.refusal ?? ofMember, from: ofMember == nil ? self.room.refusedDemand : .progress,
            evenEphemeral: self.room.short.contains(.memory))
    }

    private func dropCaches() async {
        while self.room.isDiskLow, await TreeCache.ofNode?.dropOldest() == true {
            self.logger.info("dropped an idle workspace from the cache, because the disk is low")
        }
    }

    private func tell(of kind: RoomGuard.Kind, isShort: Bool) {
        let facts: Logger.Metadata = ["free": "\(self.room.free(kind).megabytes)", "folder": "\(self.directory.path)"]
        if isShort {
            self.logger.error("the \(kind) is nearly full: new messages are rejected", metadata: facts)
        } else {
            self.logger.notice("the \(kind) has free space again", metadata: facts)
        }
    }

    /// What the other members are told while this node refuses new work.
    var fullField: Label? {
        guard !self.room.short.isEmpty else { return nil }
        let needsHalt = self.room.isDiskCritical && self.storage.replicaCount > FullMembers.metaReplicas
        return needsHalt ? FullMembers.halt : Label(AdvertisedField.full, "1")
    }
}

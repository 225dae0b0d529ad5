internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshKnowledge
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServing
internal import MeshStorage
internal import MeshTransport

// What the node does when its disk or its memory runs low.

extension Daemon {
    /// A little less than the longest pause between two looks, so that no such look skips the memory.
    private static let memoryInterval = Duration.milliseconds(900)

    /// While little room is left, on the disk or in memory, no new work is taken. Idle caches go before that.
    func watchRoom(_ projects: ProjectService) async {
        let (lows, whenLow) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let (drops, whenToDrop) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        await withDiscardingTaskGroup { group in
            group.addTask {
                for await _ in drops {
                    await self.dropDownloads(projects)
                    try? await Task.sleep(for: .seconds(5))
                }
            }
            group.addTask {
                for await _ in lows {
                    await self.dropWorkspaces()
                    whenToDrop.yield()
                    self.room.note(haltReason: await self.reasonToHalt())
                    try? await Task.sleep(for: .seconds(1))
                }
            }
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
                try? await SharedTimer.sleep(atMost: self.room.lookInterval)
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

    private func dropWorkspaces() async {
        while self.room.isDiskLow, await TreeCache.ofNode?.dropOldest() == true {
            self.logger.info("dropped an idle workspace from the cache, because the disk is low")
        }
    }

    /// These cost more to get back than a workspace, so each goes only if a new look still finds the disk low.
    private func dropDownloads(_ projects: ProjectService) async {
        var isLow: Bool { DiskRoom(of: self.directory.path)?.forCaches == 0 }
        if isLow, await projects.dropIdleVersions() {
            self.logger.info("dropped idle versions of projects from the cache, because the disk is low")
        }
        while isLow, let path = await self.serving.dropIdleDownload() {
            self.logger.notice(
                "dropped an idle model from the cache, because the disk is low", metadata: ["file": "\(path)"])
        }
    }

    /// Another program that fills one member's disk must not stop a mesh that can do without that member.
    private func reasonToHalt() async -> String? {
        let local = self.network.localID
        guard self.room.short.contains(.disk), self.runtime.role(of: local) != .withoutReplicas else { return nil }
        let database = self.directory.database
        if await onThread(within: .seconds(5), { Self.takesMostOfDisk(database) }) == true {
            return "the mesh's own data fills this disk"
        }
        let isAnotherFull = await self.network.members().contains { member in
            member.description.id != local && member.state == .alive
                && self.runtime.role(of: member.description.id) != .withoutReplicas
                && member.capabilities.contains { $0.key == AdvertisedField.full }
        }
        if isAnotherFull { return "another member is full too" }
        return await self.runtime.dispensableMembers()?.contains(local) == false ? "a quorum needs this node" : nil
    }

    private static func takesMostOfDisk(_ directory: String) -> Bool {
        guard let disk = DiskRoom(of: directory) else { return false }
        let sizes = ((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []).map { name in
            var status = stat()
            // The path and the buffer last for the call.
            return unsafe stat(directory + "/" + name, &status) == 0 ? UInt64(status.st_size) : 0
        }
        return 2 * sizes.reduce(0, +) + disk.free > disk.total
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
        return self.room.haltReason != nil ? FullMembers.halt : Label(AdvertisedField.full, "1")
    }
}

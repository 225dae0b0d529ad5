import MeshCore
import MeshRaft
import Testing

@Suite("Followers in reserve")
struct ReserveTests {
    /// Led by the first replica, with nothing left to say.
    private func group(_ count: Int, grid: Duration = .zero) -> TestGroup {
        var settings = RaftSettings()
        (settings.grid, settings.reserveLag) = (grid, grid)
        var group = TestGroup(count, settings: settings)
        group.elect(0)
        group.run(for: .milliseconds(500))
        group.clear()
        return group
    }

    @Test("a quorum gets an entry at once, and the others together with the next ones", arguments: [3, 4, 5])
    func together(count: Int) throws {
        var group = self.group(count)
        group.propose(0)
        let needed = Set(group.appends(0).map(\.to))
        #expect(needed.count == count / 2)
        group.settle()
        #expect(group.rafts[0].commit == group.rafts[0].log.last.index)
        group.pass(.milliseconds(1))
        group.propose(0)
        group.settle()
        #expect(Set(group.appends(0).map(\.to)) == needed)
        group.clear()
        #expect(group.rafts[0].nextWake == group.now + .milliseconds(2))
        group.pass(.milliseconds(2))
        group.step(0, .wake)
        let late = group.appends(0)
        #expect(late.count == count - 1 - count / 2)
        #expect(late.allSatisfy { $0.entries == 2 && !needed.contains($0.to) })
        group.settle()
        #expect(group.rafts.allSatisfy { $0.log.last == group.rafts[0].log.last })
        group.step(0, .wake)
        #expect(group.rafts[0].nextWake > group.now + .milliseconds(3), "nobody lacks anything")
    }

    /// At a point of a grid of 25 ms.
    private func groupOnGrid() -> TestGroup {
        var group = self.group(3, grid: .milliseconds(25))
        group.pass(.nanoseconds(25_000_000 - group.now.nanoseconds % 25_000_000))
        group.step(0, .wake)
        group.settle()
        group.clear()
        return group
    }

    @Test("committed entries reach the reserve at the next point of the grid, and it applies them at once")
    func lag() {
        var group = self.groupOnGrid()
        let point = group.now + .milliseconds(25)
        for _ in 0..<5 {
            group.pass(.milliseconds(4))
            group.step(0, .wake)
            group.propose(0)
            group.settle()
        }
        #expect(Set(group.appends(0).map(\.to)).count == 1)
        #expect(group.rafts[0].nextWake == point)
        group.clear()
        group.pass(.milliseconds(5))
        group.step(0, .wake)
        let late = group.appends(0)
        #expect(late.map(\.entries) == [5])
        group.settle()
        #expect(group.rafts.first { $0.id == late.first?.to }?.applied == group.rafts[0].log.last.index)
    }

    @Test("an entry that is not committed does not wait for the grid")
    func hedge() throws {
        var group = self.groupOnGrid()
        group.propose(0)
        let needed = try #require(group.appends(0).first?.to)
        let place = try #require(group.rafts.firstIndex { $0.id == needed })
        group.settle()
        group.pass(.milliseconds(5))
        group.cut = [place]
        group.propose(0)
        group.settle()
        #expect(group.rafts[0].commit < group.rafts[0].log.last.index)
        #expect(group.rafts[0].nextWake == group.now + .milliseconds(3))
        group.pass(.milliseconds(3))
        group.step(0, .wake)
        group.settle()
        #expect(group.rafts[0].commit == group.rafts[0].log.last.index)
    }

    @Test("who is needed and late changes places with one in reserve")
    func relief() throws {
        var group = self.group(3)
        group.propose(0)
        let needed = try #require(group.appends(0).first?.to)
        let place = try #require(group.rafts.firstIndex { $0.id == needed })
        group.cut = [place]
        group.settle()
        let last = group.rafts[0].log.last.index
        #expect(group.rafts[0].commit < last)
        group.pass(.milliseconds(3))
        group.step(0, .wake)
        group.settle()
        #expect(group.rafts[0].commit == last)
        group.clear()
        group.propose(0)
        #expect(Set(group.appends(0).map(\.to)).count == 2, "for a while everybody is asked")
        group.settle()
        group.pass(.milliseconds(30))
        group.clear()
        group.propose(0)
        #expect(group.appends(0).map(\.to) == group.rafts.map(\.id).filter { $0 != needed }.suffix(1))
        group.settle()
        #expect(group.rafts[0].commit == last + 2)
    }

    @Test("a leader with a slow disk seldom tries to do without the reserve")
    func slowLeader() {
        var group = self.group(3)
        group.stuck = [0]
        var late = 0
        for _ in 0..<1_000 {
            group.propose(0)
            group.settle()
            if group.rafts[0].commit < group.rafts[0].log.last.index {
                late += 1
                group.pass(.milliseconds(3))
                group.step(0, .wake)
                group.settle()
            }
            #expect(group.rafts[0].commit == group.rafts[0].log.last.index)
            group.pass(.milliseconds(1))
        }
        #expect(1...8 ~= late)
    }

    @Test("nobody is in reserve for much, for many, or while somebody is doubted")
    func everybody() {
        var group = self.group(3)
        group.propose(0, bytes: 10_000)
        #expect(Set(group.appends(0).map(\.to)).count == 2)
        group.run(for: .milliseconds(200))
        group.clear()
        group.propose(0, 40)
        #expect(Set(group.appends(0).map(\.to)).count == 2)
        group.run(for: .milliseconds(200))
        group.propose(0)
        group.settle()
        group.clear()
        // As for a stream that broke: of the two followers either may be the one that is needed.
        for place in 1...2 { group.step(0, .peer(.suspected(TestGroup.node(place)))) }
        group.propose(0)
        #expect(Set(group.appends(0).map(\.to)).count == 2)
    }

    @Test("whoever is ahead campaigns first when the leader is gone", arguments: 0..<3)
    func succession(leader: Int) throws {
        var group = TestGroup(3)
        group.elect(leader)
        group.run(for: .milliseconds(500))
        group.clear()
        group.propose(leader)
        group.settle()
        let needed = try #require(group.appends(leader).first?.to)
        let last = group.rafts[leader].log.last.index
        group.cut = [leader]
        group.pass(.milliseconds(300))
        for place in 0..<3 where place != leader { group.step(place, .peer(.suspected(TestGroup.node(leader)))) }
        group.run(for: .milliseconds(40))
        let next = try #require(group.leaders.first { $0 != leader })
        #expect(group.rafts[next].id == needed)
        #expect(group.rafts[next].log.last.index > last)
    }
}

extension TestGroup {
    /// Those with entries.
    fileprivate func appends(_ place: Int) -> [(to: ReplicaID, entries: Int)] {
        self.sent(place).compactMap {
            guard case .append(let append) = $0.body, !append.entries.isEmpty else { return nil }
            return ($0.to, append.entries.count)
        }
    }
}

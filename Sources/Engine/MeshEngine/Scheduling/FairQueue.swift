internal import DequeModule
internal import HeapModule

/// Runs by priority. Within a priority the owners take turns, each with its oldest run.
///
/// A place stays here when its run stops waiting, and is skipped.
struct FairQueue {
    private struct Place: Comparable {
        var created: UInt64
        var number: Int
        var run: String

        static func < (left: Place, right: Place) -> Bool {
            (left.created, left.number) < (right.created, right.number)
        }
    }

    private struct Level {
        var places: [String: Heap<Place>] = [:]
        var owners: Deque<String> = []
    }

    private var levels: [Int: Level] = [:]
    private var lastNumber = 0
    private(set) var count = 0

    /// The highest.
    var priority: Int? { self.levels.keys.max() }

    mutating func add(_ run: String, owner: String, priority: Int, created: UInt64) {
        if self.levels[priority]?.places[owner] == nil { self.levels[priority, default: Level()].owners.append(owner) }
        self.lastNumber += 1
        self.count += 1
        let place = Place(created: created, number: self.lastNumber, run: run)
        self.levels[priority]?.places[owner, default: Heap()].insert(place)
    }

    mutating func pop(where isWaiting: (String) -> Bool) -> String? {
        while let priority = self.priority, var level = self.levels.removeValue(forKey: priority) {
            defer { if !level.owners.isEmpty { self.levels[priority] = level } }
            guard let owner = level.owners.popFirst(), let place = level.places[owner]?.popMin() else { continue }
            self.count -= 1
            let isLive = isWaiting(place.run)
            if level.places[owner]?.isEmpty == true {
                level.places[owner] = nil
            } else {
                level.owners.insert(owner, at: isLive ? level.owners.count : 0)
            }
            if isLive { return place.run }
        }
        return nil
    }

    mutating func keep(where isWaiting: (String) -> Bool) {
        var seen: Set<String> = []
        self.levels = self.levels.compactMapValues { level in
            let places = level.places
                .mapValues { Heap($0.unordered.filter { isWaiting($0.run) && seen.insert($0.run).inserted }) }
                .filter { !$0.value.isEmpty }
            return places.isEmpty ? nil : Level(places: places, owners: level.owners.filter { places[$0] != nil })
        }
        self.count = seen.count
    }
}

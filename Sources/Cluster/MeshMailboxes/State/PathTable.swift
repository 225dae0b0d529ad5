internal import MeshCore

/// Values by path, each changed where it is.
///
/// A dictionary hashes a key with every access, and moves a value out and back to change it. Here what happens in a row is
/// mostly about one actor, so the last place is remembered: its path is the same string, which takes no comparing.
struct PathTable<Value> {
    fileprivate struct Entry {
        var path: ActorPath
        /// Nil: the place is free.
        var value: Value?
    }

    private var places: [ActorPath: Int] = [:]
    private var entries: [Entry] = []
    private var free: [Int] = []
    private var latest = 0

    /// In order.
    var paths: [ActorPath] { self.places.keys.sorted() }
    func paths(where isWanted: (Value) -> Bool) -> [ActorPath] {
        self.entries.filter { $0.value.map(isWanted) ?? false }.map(\.path).sorted()
    }
    /// In no order that means anything.
    var values: some Sequence<Value> { self.entries.lazy.compactMap(\.value) }

    func contains(_ path: ActorPath) -> Bool { self.place(of: path) != nil }

    private func place(of path: ActorPath) -> Int? {
        if self.latest < self.entries.count, self.entries[self.latest].value != nil,
            self.entries[self.latest].path == path
        {
            return self.latest
        }
        return self.places[path]
    }

    subscript(path: ActorPath) -> Value? {
        // Inlined, so that whoever reads one part copies one part.
        @inline(__always) get {
            guard let place = self.place(of: path) else { return nil }
            return self.entries[place].value
        }
        set {
            guard let place = self.place(of: path) else {
                if let newValue { self.insert(newValue, for: path) }
                return
            }
            self.entries[place].value = newValue
            if newValue == nil { self.leave(place) }
        }
    }

    /// The value, when what follows will be about the same actor.
    mutating func find(_ path: ActorPath) -> Value? {
        guard let place = self.place(of: path) else { return nil }
        self.latest = place
        return self.entries[place].value
    }

    /// Changes a value where it lies; nil if there is none. An accessor would do the same and allocate for each use.
    mutating func change<Result>(_ path: ActorPath, _ body: (inout Value) -> Result) -> Result? {
        guard let place = self.place(of: path) else { return nil }
        self.latest = place
        return self.entries[place].value.change(body)
    }

    private mutating func insert(_ value: Value, for path: ActorPath) {
        let entry = Entry(path: path, value: value)
        if let place = self.free.popLast() {
            self.entries[place] = entry
            self.latest = place
        } else {
            self.latest = self.entries.count
            self.entries.append(entry)
        }
        self.places[path] = self.latest
    }

    private mutating func leave(_ place: Int) {
        self.places[self.entries[place].path] = nil
        self.free.append(place)
        // After a flood not much of it is kept.
        guard self.free.count > 1_024, self.free.count > 3 * self.places.count else { return }
        var packed = PathTable()
        for entry in self.entries { if let value = entry.value { packed.insert(value, for: entry.path) } }
        self = packed
    }
}

extension PathTable.Entry: Sendable where Value: Sendable {}
extension PathTable: Sendable where Value: Sendable {}

extension Optional {
    /// Changes what is there, without moving it.
    fileprivate mutating func change<Result>(_ body: (inout Wrapped) -> Result) -> Result? {
        if case nil = self { return nil }
        return body(&self!)
    }
}

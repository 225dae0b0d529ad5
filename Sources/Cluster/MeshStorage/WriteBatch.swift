internal import CRocksDB
internal import Glibc
internal import MeshCore

/// Changes that tables in memory take as one. Of two changes of one key the later wins.
@safe struct WriteBatch: ~Copyable {
    let handle: OpaquePointer = unsafe rocksdb_writebatch_create()
    private let families: FamilyHandles
    private(set) var byteCount = 0

    init(_ families: FamilyHandles) { self.families = families }

    deinit { unsafe rocksdb_writebatch_destroy(self.handle) }

    var isEmpty: Bool { unsafe rocksdb_writebatch_count(self.handle) == 0 }

    /// Adds changes of this process, but for new entries of logs.
    mutating func add(_ changes: Changes) {
        self.add(changes.bytes) { $0.kind != .put || $0.family != .groupLog }
    }

    /// Adds some changes of this process.
    mutating func add(_ changes: [UInt8], where isWanted: (Changes.Place) -> Bool) {
        do throws(WireError) { try self.add(recorded: changes.raw, where: isWanted) } catch {
            preconditionFailure("changes of this process make no sense: \(error)")
        }
    }

    /// Adds some of the changes that the journal kept.
    mutating func add(recorded changes: RawSpan, where isWanted: (Changes.Place) -> Bool) throws(WireError) {
        var reader = WireReader(changes)
        var places: [Changes.Place] = []
        while !reader.isAtEnd {
            let place = try Changes.Place(&reader)
            guard isWanted(place) else { continue }
            self.byteCount += place.key.count + place.rest.count
            places.append(place)
            // A range says something of the keys before it, and nothing of those behind it.
            if place.kind == .deleteRange {
                self.add(places.dropLast(), of: changes)
                self.add(places.suffix(1), of: changes)
                places.removeAll(keepingCapacity: true)
            }
        }
        self.add(places[...], of: changes)
    }

    /// Adds changes in the order of their keys: a table in memory finds the place of a key beside that of the one before, and has to
    /// search for any other. What is changed again right behind is left out.
    private func add(_ places: ArraySlice<Changes.Place>, of changes: RawSpan) {
        unsafe changes.withCharacters { bytes in
            guard let start = bytes.baseAddress else { return }
            let places = places.sorted {
                unsafe Changes.Place.isOrdered($0, $1, in: start) ?? ($0.key.lowerBound < $1.key.lowerBound)
            }
            for (index, place) in places.enumerated() {
                let next = index + 1 < places.count ? places[index + 1] : nil
                if let next, unsafe Changes.Place.isOrdered(place, next, in: start) == nil { continue }
                unsafe self.add(place, in: start)
            }
        }
    }

    private func add(_ place: Changes.Place, in bytes: UnsafePointer<CChar>) {
        let table = unsafe self.families[place.family]
        let (key, rest) = unsafe (bytes + place.key.lowerBound, bytes + place.rest.lowerBound)
        switch place.kind {
        case .put:
            unsafe rocksdb_writebatch_put_cf(self.handle, table, key, place.key.count, rest, place.rest.count)
        case .delete: unsafe rocksdb_writebatch_delete_cf(self.handle, table, key, place.key.count)
        case .deleteRange:
            unsafe rocksdb_writebatch_delete_range_cf(self.handle, table, key, place.key.count, rest, place.rest.count)
        }
    }

    mutating func clear() {
        unsafe rocksdb_writebatch_clear(self.handle)
        self.byteCount = 0
    }
}

internal import CRocksDB
internal import MeshCore
internal import MeshRaft

/// The handles of the column families, valid while the database is open.
///
/// `@unchecked Sendable`, for a C pointer is never Sendable: the array does not change after `init`, RocksDB lets several
/// threads use a handle at once, and `destroy` is called by the `deinit` of its only owner, when nobody can use one any more.
@safe struct FamilyHandles: @unchecked Sendable {
    /// In the order of `Family`.
    private let handles: [OpaquePointer?]

    init(_ handles: [OpaquePointer?]) { unsafe self.handles = handles }

    subscript(family: Family) -> OpaquePointer? { unsafe self.handles[Int(family.rawValue)] }

    func destroy() {
        for index in unsafe self.handles.indices { unsafe rocksdb_column_family_handle_destroy(self.handles[index]) }
    }
}

/// An open RocksDB database. Closing is `deinit`.
///
/// `@unchecked Sendable`, for a C pointer is never Sendable: RocksDB lets several threads read and write by one handle at once
/// (its wiki, Basic Operations, Concurrency), and nothing here changes after `init`.
@safe final class Database: @unchecked Sendable {
    let path: String
    let families: FamilyHandles
    private let handle: OpaquePointer
    private let writing: OpaquePointer
    private let reading: OpaquePointer
    private let flushedReading: OpaquePointer
    /// RocksDB copies most options but keeps using some: they live as long as the handle.
    private let options: DatabaseOptions
    /// Where it really lies, if that is not at `path`. Goes after the database is closed.
    private let scratch: ScratchDirectory?

    /// Opens the database, creating it if the directory has none. It has what its table files have; the rest is in the journal.
    ///
    /// - Parameter isForVerifying: it takes no lock and writes nothing, and iterators also visit deleted ranges.
    init(path: String, in scratch: ScratchDirectory? = nil, options: DatabaseOptions, isForVerifying: Bool = false)
        throws(StorageError)
    {
        let operation = "open the database \(path)"
        let directory = scratch?.path ?? path
        let names = try Self.familyNames(path: directory, options: options)
        let known = Family.allCases.map(\.name)
        guard Family.former.isDisjoint(with: names) else { throw Self.olderFormat(path) }
        if let stranger = names.first(where: { $0 != Self.defaultFamily && !known.contains($0) }) {
            throw StorageError(
                .newerFormat, operation: operation,
                detail: "it has a table named \(stranger), which this version does not know; use a newer meshnode")
        }
        // The default family must be opened too, and holds nothing.
        var handles = unsafe [OpaquePointer?](repeating: nil, count: known.count + 1)
        var failure: UnsafeMutablePointer<CChar>?
        let opened = unsafe withCStrings(known + [Self.defaultFamily]) { names in
            let familyOptions: [OpaquePointer?] = unsafe Family.allCases.map { unsafe options[$0] } + [options.pointer]
            if isForVerifying {
                return unsafe rocksdb_open_for_read_only_column_families(
                    options.pointer, directory, Int32(handles.count), names, familyOptions, &handles, 0, &failure)
            }
            return unsafe rocksdb_open_column_families(
                options.pointer, directory, Int32(handles.count), names, familyOptions, &handles, &failure)
        }
        guard let opened = unsafe opened else { throw unsafe StorageError(taking: failure, operation: operation) }
        if let unused = unsafe handles.last { unsafe rocksdb_column_family_handle_destroy(unused) }
        self.path = path
        self.scratch = scratch
        unsafe self.handle = opened
        self.families = unsafe FamilyHandles(Array(handles.dropLast()))
        self.options = options
        unsafe self.writing = rocksdb_writeoptions_create()
        unsafe rocksdb_writeoptions_disable_WAL(self.writing, 1)
        unsafe self.reading = rocksdb_readoptions_create()
        unsafe rocksdb_readoptions_set_verify_checksums(self.reading, 1)
        unsafe rocksdb_readoptions_set_ignore_range_deletions(self.reading, isForVerifying ? 1 : 0)
        unsafe self.flushedReading = rocksdb_readoptions_create()
        unsafe rocksdb_readoptions_set_verify_checksums(self.flushedReading, 1)
        // kPersistedTier of rocksdb/options.h, which the C interface has no name for.
        unsafe rocksdb_readoptions_set_read_tier(self.flushedReading, 2)
    }

    deinit {
        self.families.destroy()
        unsafe rocksdb_close(self.handle)
        unsafe rocksdb_readoptions_destroy(self.flushedReading)
        unsafe rocksdb_readoptions_destroy(self.reading)
        unsafe rocksdb_writeoptions_destroy(self.writing)
    }

    // MARK: Writing

    /// From now on every read sees these changes. They lie in memory until a flush, and a kill takes them back.
    func write(_ batch: borrowing WriteBatch) throws(StorageError) {
        var failure: UnsafeMutablePointer<CChar>?
        unsafe rocksdb_write(self.handle, self.writing, batch.handle, &failure)
        if unsafe failure != nil {
            throw unsafe StorageError(taking: failure, operation: "write to the database \(self.path)")
        }
    }

    /// Returns when everything that tables have is in files, and durable.
    func flush(_ families: [Family] = Family.allCases) throws(StorageError) {
        let options: OpaquePointer = unsafe rocksdb_flushoptions_create()
        defer { unsafe rocksdb_flushoptions_destroy(options) }
        unsafe rocksdb_flushoptions_set_wait(options, 1)
        for family in families {
            var failure: UnsafeMutablePointer<CChar>?
            unsafe rocksdb_flush_cf(self.handle, options, self.families[family], &failure)
            if unsafe failure != nil {
                throw unsafe StorageError(
                    taking: failure, operation: "flush \(family.name) in the database \(self.path)")
            }
        }
    }

    /// Rewrites a table without what was deleted, in ranges of the size that `DatabaseOptions` sets.
    ///
    /// - Parameter rewritesAll: also the files of the last level that nothing newer overlaps.
    func compact(_ family: Family, rewritesAll: Bool = false) {
        let options: OpaquePointer = unsafe rocksdb_compactoptions_create()
        defer { unsafe rocksdb_compactoptions_destroy(options) }
        unsafe rocksdb_compactoptions_set_exclusive_manual_compaction(options, 0)
        // kForce of rocksdb/options.h, which the C interface has no name for. It skips no file, however the ranges fall.
        if rewritesAll { unsafe rocksdb_compactoptions_set_bottommost_level_compaction(options, 2) }
        unsafe rocksdb_compact_range_cf_opt(self.handle, self.families[family], options, nil, 0, nil, 0)
    }

    /// Merges only the files that overlap these keys into the levels below.
    func compact(_ family: Family, from first: [UInt8], through last: [UInt8]) {
        unsafe first.withCharacters { first in
            unsafe last.withCharacters { last in
                unsafe rocksdb_compact_range_cf(
                    self.handle, self.families[family], first.baseAddress, first.count, last.baseAddress, last.count)
            }
        }
    }

    /// Interrupts `compact`, now and from now on.
    func stopCompacting() { unsafe rocksdb_disable_manual_compaction(self.handle) }

    /// Interrupts `compact` if it is running.
    func interruptCompaction() {
        self.stopCompacting()
        unsafe rocksdb_enable_manual_compaction(self.handle)
    }

    /// Whether RocksDB may begin compactions of the logs and the states by itself. Returns false if that was not set.
    func pauseCompactions(_ isPaused: Bool) -> Bool {
        var failure: UnsafeMutablePointer<CChar>?
        defer { unsafe rocksdb_free(failure) }
        unsafe withCStrings(["disable_auto_compactions"]) { names in
            unsafe withCStrings(["\(isPaused)"]) { values in
                for family in Family.ofGroups {
                    unsafe rocksdb_set_options_cf(self.handle, self.families[family], 1, names, values, &failure)
                }
            }
        }
        return unsafe failure == nil
    }

    /// Whether a compaction is running or due.
    var hasCompactions: Bool {
        self.property("rocksdb.num-running-compactions", of: .groupState) > 0
            || Family.ofGroups.contains { self.property("rocksdb.compaction-pending", of: $0) > 0 }
    }

    // MARK: Sizes

    /// The size of the files of the logs and the states.
    var groupFileBytes: Int { self.fileBytes(of: Family.ofGroups) }

    func fileBytes(of families: [Family]) -> Int {
        families.reduce(0) { $0 + self.property("rocksdb.live-sst-files-size", of: $1) }
    }

    /// About what a flush of all tables would write.
    var memtableBytes: Int {
        Family.allCases.reduce(0) { $0 + self.property("rocksdb.cur-size-all-mem-tables", of: $1) }
    }

    func largestMergeBytes(of family: Family) -> Int {
        self.files(of: family).largestMergeBytes(baseLevel: self.property("rocksdb.base-level", of: family))
    }

    func files(of family: Family) -> [TableFile] {
        let list = unsafe rocksdb_livefiles(self.handle)
        defer { unsafe rocksdb_livefiles_destroy(list) }
        let name = family.name
        var files = [TableFile]()
        for index in 0..<(unsafe rocksdb_livefiles_count(list)) {
            guard unsafe String(cString: rocksdb_livefiles_column_family_name(list, index)) == name else { continue }
            var firstCount = 0
            var lastCount = 0
            let first = unsafe rocksdb_livefiles_smallestkey(list, index, &firstCount)
            let last = unsafe rocksdb_livefiles_largestkey(list, index, &lastCount)
            let file = unsafe TableFile(
                level: Int(rocksdb_livefiles_level(list, index)), byteCount: rocksdb_livefiles_size(list, index),
                firstKey: [UInt8](copying: UnsafeRawBufferPointer(start: first, count: firstCount)),
                lastKey: [UInt8](copying: UnsafeRawBufferPointer(start: last, count: lastCount)))
            files.append(file)
        }
        return files
    }

    private func property(_ name: String, of family: Family) -> Int {
        var value: UInt64 = 0
        _ = unsafe rocksdb_property_int_cf(self.handle, self.families[family], name, &value)
        return Int(clamping: value)
    }

    /// About what the keys from `first` up to `end` take in table files, deleted or not.
    func fileBytes(of family: Family, from first: [UInt8], to end: [UInt8]) -> Int {
        var bytes: UInt64 = 0
        var failure: UnsafeMutablePointer<CChar>?
        unsafe first.withCharacters { first in
            unsafe end.withCharacters { end in
                unsafe rocksdb_approximate_sizes_cf(
                    self.handle, self.families[family], 1, [first.baseAddress], [first.count], [end.baseAddress],
                    [end.count], &bytes, &failure)
            }
        }
        // Without an estimate nothing is compacted, which is safe.
        unsafe rocksdb_free(failure)
        return Int(clamping: bytes)
    }

    /// After a compaction the cached blocks are of files that are gone.
    func emptyCache() { self.options.emptyCache() }

    /// Failed flushes and compactions since the database was opened.
    var backgroundErrors: UInt64 {
        var count: UInt64 = 0
        _ = unsafe rocksdb_property_int(self.handle, "rocksdb.background-errors", &count)
        return count
    }

    // MARK: Reading

    func get(_ family: Family, _ key: [UInt8]) throws(StorageError) -> [UInt8]? {
        unsafe try self.get(family, key, self.reading)
    }

    /// What a kill of the process leaves of a value for certain, though it may leave more.
    func getFlushed(_ family: Family, _ key: [UInt8]) throws(StorageError) -> [UInt8]? {
        unsafe try self.get(family, key, self.flushedReading)
    }

    func get(_ family: Family, _ key: [UInt8], at snapshot: borrowing DatabaseSnapshot) throws(StorageError) -> [UInt8]?
    {
        unsafe try self.get(family, key, snapshot.reading)
    }

    private func get(_ family: Family, _ key: [UInt8], _ options: OpaquePointer) throws(StorageError) -> [UInt8]? {
        var failure: UnsafeMutablePointer<CChar>?
        let value = unsafe key.withCharacters { key in
            unsafe rocksdb_get_pinned_cf(
                self.handle, options, self.families[family], key.baseAddress, key.count, &failure)
        }
        if unsafe failure != nil {
            throw unsafe StorageError(taking: failure, operation: "read \(family.name) in the database \(self.path)")
        }
        guard let value = unsafe value else { return nil }
        defer { unsafe rocksdb_pinnableslice_destroy(value) }
        var count = 0
        let start = unsafe rocksdb_pinnableslice_value(value, &count)
        return unsafe [UInt8](copying: UnsafeRawBufferPointer(start: start, count: count))
    }

    func iterator(_ family: Family) -> DatabaseIterator {
        unsafe DatabaseIterator(
            rocksdb_create_iterator_cf(self.handle, self.reading, self.families[family]), of: family, in: self)
    }

    func iterator(_ family: Family, at snapshot: borrowing DatabaseSnapshot) -> DatabaseIterator {
        unsafe DatabaseIterator(
            rocksdb_create_iterator_cf(self.handle, snapshot.reading, self.families[family]), of: family, in: self)
    }

    /// RocksDB gets both bounds, so that it does not step over deleted keys beyond them.
    func entries(
        of family: Family, in range: KeyRange, at snapshot: borrowing DatabaseSnapshot, limit: Int, bytesMax: Int,
        dropping: Int
    ) throws(StorageError) -> [StorageEntry] {
        guard !range.isEmpty else { return [] }
        let options: OpaquePointer = unsafe rocksdb_readoptions_create()
        defer { unsafe rocksdb_readoptions_destroy(options) }
        unsafe rocksdb_readoptions_set_snapshot(options, snapshot.snapshot)
        // RocksDB keeps pointers to the bounds, so the iterator lives only inside this closure.
        return try unsafe (range.start + range.end).withCharacters { bounds in
            unsafe rocksdb_readoptions_set_iterate_lower_bound(options, bounds.baseAddress, range.start.count)
            unsafe rocksdb_readoptions_set_iterate_upper_bound(
                options, bounds.baseAddress?.advanced(by: range.start.count), range.end.count)
            return attempt { () throws(StorageError) in
                try unsafe DatabaseIterator(
                    rocksdb_create_iterator_cf(self.handle, options, self.families[family]), of: family, in: self
                ).entries(isReversed: range.isReversed, limit: limit, bytesMax: bytesMax, dropping: dropping)
            }
        }.get()
    }

    // MARK: Copies

    /// A copy of the table files in a directory that does not exist yet, on the same file system: they are linked.
    func copyFiles(to directory: String) throws(StorageError) {
        let operation = "copy the database \(self.path) to \(directory)"
        var failure: UnsafeMutablePointer<CChar>?
        let checkpoint = unsafe rocksdb_checkpoint_object_create(self.handle, &failure)
        guard let checkpoint = unsafe checkpoint else {
            throw unsafe StorageError(taking: failure, operation: operation)
        }
        defer { unsafe rocksdb_checkpoint_object_destroy(checkpoint) }
        unsafe rocksdb_checkpoint_create(checkpoint, directory, 0, &failure)
        if unsafe failure != nil { throw unsafe StorageError(taking: failure, operation: operation) }
    }

    /// - Parameter fillsCache: false for what is read once from the beginning to the end: what others read often shall stay
    ///   in the cache.
    /// - Parameter isInMemory: a read that would need the disk fails.
    func makeSnapshot(fillsCache: Bool, isInMemory: Bool = false) -> DatabaseSnapshot {
        unsafe DatabaseSnapshot(self, self.handle, fillsCache: fillsCache, isInMemory: isInMemory)
    }

    private static let defaultFamily = "default"

    /// The column families on disk; none if there is no database yet.
    private static func familyNames(path: String, options: DatabaseOptions) throws(StorageError) -> [String] {
        guard fileExists(path + "/CURRENT") else { return [] }
        var count = 0
        var failure: UnsafeMutablePointer<CChar>?
        let list = unsafe rocksdb_list_column_families(options.pointer, path, &count, &failure)
        guard let list = unsafe list else {
            throw unsafe StorageError(taking: failure, operation: "open the database \(path)")
        }
        defer { unsafe rocksdb_list_column_families_destroy(list, count) }
        return (0..<count).compactMap { unsafe list[$0].map { unsafe String(cString: $0) } }
    }
}

/// One moment of the database: reads at it see nothing that was written later. Letting go of it is `deinit`.
///
/// `@unchecked Sendable`, for a C pointer is never Sendable: nothing changes after `init`, and reads of one snapshot may be
/// concurrent; it has one owner, so it is released once.
@safe struct DatabaseSnapshot: ~Copyable, @unchecked Sendable {
    /// A snapshot must be released before the database is closed.
    private let database: Database
    private let handle: OpaquePointer
    fileprivate let snapshot: OpaquePointer
    let reading: OpaquePointer

    init(_ database: Database, _ handle: OpaquePointer, fillsCache: Bool, isInMemory: Bool) {
        self.database = database
        unsafe self.handle = handle
        unsafe self.snapshot = rocksdb_create_snapshot(handle)
        unsafe self.reading = rocksdb_readoptions_create()
        unsafe rocksdb_readoptions_set_verify_checksums(self.reading, 1)
        unsafe rocksdb_readoptions_set_snapshot(self.reading, self.snapshot)
        unsafe rocksdb_readoptions_set_fill_cache(self.reading, fillsCache ? 1 : 0)
        // 1 is kBlockCacheTier.
        if isInMemory { unsafe rocksdb_readoptions_set_read_tier(self.reading, 1) }
    }

    deinit {
        unsafe rocksdb_readoptions_destroy(self.reading)
        unsafe rocksdb_release_snapshot(self.handle, self.snapshot)
    }
}

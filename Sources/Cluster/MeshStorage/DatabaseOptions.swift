internal import CRocksDB
internal import MeshCore

/// How RocksDB is tuned for a node: small in memory, strict about damage.
@safe final class DatabaseOptions: Sendable {
    /// What the database may keep in memory by default: caches and write buffers together. An idle node needs little of it,
    /// because both are taken only as they fill.
    static let memoryDefault = 128 << 20
    static let memoryMin = 4 << 20
    /// The free space that a large disk keeps for the database.
    static let reserveMax = 512 << 20

    /// The RocksDB options for the database and for the tables that are read by key.
    nonisolated(unsafe) let pointer: OpaquePointer
    nonisolated(unsafe) private let log: OpaquePointer
    nonisolated(unsafe) private let state: OpaquePointer
    nonisolated(unsafe) private let cache: OpaquePointer
    nonisolated(unsafe) private let tables: [OpaquePointer]

    /// Returns the share of `memory` to use for write buffers.
    /// A third of the budget caches reads, and two thirds hold unflushed writes. Writes occur in every workload, while
    /// most reads are for recently written data, which the write buffers serve.
    ///
    /// - Parameter reserve: up to three times the buffers may have to be written into it at once.
    static func buffers(of memory: Int, reserve: Int) -> Int {
        min(max(memory, self.memoryMin) / 3 * 2, max(reserve / 3, self.memoryMin / 2))
    }

    /// - Parameter isForReading: everything is read once, and nothing is to be made better.
    init(memory: Int, reserve: Int = DatabaseOptions.reserveMax, isForReading: Bool = false) throws(StorageError) {
        let memory = max(memory, Self.memoryMin)
        let buffers = Self.buffers(of: memory, reserve: reserve)
        let cache: OpaquePointer = unsafe rocksdb_cache_create_lru(isForReading ? Self.memoryMin : memory - buffers)
        let byKey: OpaquePointer = unsafe Self.tableOptions(cache)
        // Most keys that a state asks for by name are not there (is this a duplicate?): ten bits a key spare the disk 99
        // of 100 such questions.
        unsafe rocksdb_block_based_options_set_filter_policy(byKey, rocksdb_filterpolicy_create_bloom_full(10))
        // A log is read by range, where a filter says nothing.
        let byRange: OpaquePointer = unsafe Self.tableOptions(cache)

        let options: OpaquePointer = unsafe try Self.strictOptions()
        unsafe rocksdb_options_set_disable_auto_compactions(options, isForReading ? 1 : 0)
        unsafe rocksdb_options_set_block_based_table_factory(options, byKey)
        unsafe Self.limitMemory(options, buffers: buffers)
        unsafe Self.limitCompactions(options, reserve: reserve)
        unsafe Self.keepDiaryShort(options)
        unsafe rocksdb_options_set_create_if_missing(options, 1)
        unsafe rocksdb_options_set_create_missing_column_families(options, 1)
        unsafe rocksdb_options_set_paranoid_checks(options, 1)
        unsafe rocksdb_options_set_compression(options, Int32(rocksdb_lz4_compression))
        // The last level holds nine tenths of the data whatever there is, so that what was overwritten or deleted takes
        // little room.
        unsafe rocksdb_options_set_level_compaction_dynamic_level_bytes(options, 1)
        unsafe self.pointer = options
        unsafe self.log = Self.logOptions(options, table: byRange)
        unsafe self.state = Self.stateOptions(options)
        unsafe self.cache = cache
        unsafe self.tables = [byKey, byRange]
    }

    deinit {
        unsafe rocksdb_options_destroy(self.log)
        unsafe rocksdb_options_destroy(self.state)
        unsafe rocksdb_options_destroy(self.pointer)
        for index in unsafe self.tables.indices { unsafe rocksdb_block_based_options_destroy(self.tables[index]) }
        unsafe rocksdb_cache_destroy(self.cache)
    }

    subscript(family: Family) -> OpaquePointer {
        switch family {
        case .groupLog: unsafe self.log
        case .groupState: unsafe self.state
        case .node, .replicas: unsafe self.pointer
        }
    }

    /// Before the database is opened. `Database.pauseCompactions` resumes them.
    func pauseCompactions() {
        for family in Family.ofGroups { unsafe rocksdb_options_set_disable_auto_compactions(self[family], 1) }
    }

    /// All files are opened at once, so that another process may delete them, and iterators skip no overwritten value.
    func prepareForVerifying() {
        unsafe rocksdb_options_set_create_if_missing(self.pointer, 0)
        unsafe rocksdb_options_set_max_open_files(self.pointer, -1)
        for family in Family.allCases {
            unsafe rocksdb_options_set_max_sequential_skip_in_iterations(self[family], .max)
        }
    }

    func emptyCache() {
        let capacity = unsafe rocksdb_cache_get_capacity(self.cache)
        unsafe rocksdb_cache_set_capacity(self.cache, 0)
        unsafe rocksdb_cache_set_capacity(self.cache, capacity)
    }

    private static func tableOptions(_ cache: OpaquePointer) -> OpaquePointer {
        let table: OpaquePointer = unsafe rocksdb_block_based_options_create()
        unsafe rocksdb_block_based_options_set_block_cache(table, cache)
        // Index and filter blocks are charged to the cache, so that memory does not grow with the data.
        unsafe rocksdb_block_based_options_set_cache_index_and_filter_blocks(table, 1)
        unsafe rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(table, 1)
        // The whole index of a large file does not fit into one shard of the cache, and every seek would read it again.
        // In parts of 4 KiB it does, and only the parts in use take memory.
        unsafe rocksdb_block_based_options_set_index_type(
            table, Int32(rocksdb_block_based_table_index_type_two_level_index_search))
        unsafe rocksdb_block_based_options_set_partition_filters(table, 1)
        unsafe rocksdb_block_based_options_set_format_version(table, 5)
        return unsafe table
    }

    /// Entries come here when they have not been dropped for long, and are dropped by range.
    private static func logOptions(_ base: OpaquePointer, table: OpaquePointer) -> OpaquePointer {
        let log: OpaquePointer = unsafe rocksdb_options_create_copy(base)
        unsafe rocksdb_options_set_block_based_table_factory(log, table)
        // What lives so briefly is not worth compressing; payloads often are compressed already.
        unsafe rocksdb_options_set_compression(log, Int32(rocksdb_no_compression))
        // Small files: the sooner lies one whole in a dropped range, and goes without being read.
        unsafe rocksdb_options_set_target_file_size_base(
            log, min(8 << 20, rocksdb_options_get_target_file_size_base(base)))
        return unsafe log
    }

    /// Every replica looks up each new actor and idempotency key. A filter spares that the search of the memtable.
    private static func stateOptions(_ base: OpaquePointer) -> OpaquePointer {
        let state: OpaquePointer = unsafe rocksdb_options_create_copy(base)
        unsafe rocksdb_options_set_memtable_prefix_bloom_size_ratio(state, 0.01)
        return unsafe state
    }

    /// The C interface has these only as text.
    private static func strictOptions() throws(StorageError) -> OpaquePointer {
        // Never resume by itself after a background error: what was not written must not look written later. What shall be in
        // files in the end is flushed by us. Preallocation would make a small file take the room of a large one.
        // On a full disk, changing an option must not report an error for a change that has taken effect.
        let text =
            "max_bgerror_resume_count=0;avoid_flush_during_shutdown=true;memtable_whole_key_filtering=true"
            + ";allow_fallocate=false;fail_if_options_file_error=false"
        let base: OpaquePointer = unsafe rocksdb_options_create()
        defer { unsafe rocksdb_options_destroy(base) }
        let strict: OpaquePointer = unsafe rocksdb_options_create()
        var failure: UnsafeMutablePointer<CChar>?
        unsafe rocksdb_get_options_from_string(base, text, strict, &failure)
        guard unsafe failure == nil else {
            unsafe rocksdb_options_destroy(strict)
            throw unsafe StorageError(taking: failure, operation: "set the options of the database")
        }
        return unsafe strict
    }

    private static func limitMemory(_ options: OpaquePointer, buffers: Int) {
        // Memtables of all tables together. The other half is for the entries of logs that are in no table yet.
        unsafe rocksdb_options_set_db_write_buffer_size(options, buffers / 2)
        unsafe rocksdb_options_set_write_buffer_size(options, buffers / 2)
        unsafe rocksdb_options_set_max_write_buffer_number(options, 2)
        // The default would reserve an eighth of a write buffer for each table at once.
        unsafe rocksdb_options_set_arena_block_size(options, 64 << 10)
        // Each merge writes the level below anew, which after a flood of messages is most of what there is.
        unsafe rocksdb_options_set_level0_file_num_compaction_trigger(options, 8)
        // Every open file keeps its reader's memory; those beyond are opened again when needed.
        unsafe rocksdb_options_set_max_open_files(options, 128)
        // The default is 64 shards of two files each. Three files in one shard would be opened again for every read.
        unsafe rocksdb_options_set_table_cache_numshardbits(options, 0)
        // A flush and a compaction at the same time; more would take the processor from the actors.
        unsafe rocksdb_options_set_max_background_jobs(options, 2)
        unsafe rocksdb_options_set_max_file_opening_threads(options, 1)
        // Long writes leave for the disk in pieces, so that an fsync never finds a flood before it.
        unsafe rocksdb_options_set_bytes_per_sync(options, 1 << 20)
    }

    /// Sizes the files and levels so that one compaction takes at most about half of the reserve. By RocksDB's defaults
    /// it takes up to 1.6 GB.
    private static func limitCompactions(_ options: OpaquePointer, reserve: Int) {
        if planted(.wholeCompactions) { return }
        let quarter = UInt64(max(reserve / 4, 1 << 20))
        // Level 0 is merged into the base level when it has this size too.
        unsafe rocksdb_options_set_max_bytes_for_level_base(options, quarter)
        unsafe rocksdb_options_set_max_compaction_bytes(options, quarter)
        unsafe rocksdb_options_set_target_file_size_base(options, quarter / 4)
        // Otherwise the output of an interrupted compaction stays for six hours, in the last of the disk's room.
        unsafe rocksdb_options_set_delete_obsolete_files_period_micros(options, 0)
    }

    /// RocksDB's own diary, for whoever repairs a database.
    private static func keepDiaryShort(_ options: OpaquePointer) {
        unsafe rocksdb_options_set_info_log_level(options, 2)
        unsafe rocksdb_options_set_max_log_file_size(options, 1 << 20)
        unsafe rocksdb_options_set_keep_log_file_num(options, 2)
        unsafe rocksdb_options_set_max_manifest_file_size(options, 4 << 20)
        unsafe rocksdb_options_set_stats_dump_period_sec(options, 0)
    }
}

internal import Glibc
public import MeshCore

/// Verifies the table files of a database, also while a daemon uses it. It writes nothing.
public enum TableChecksums {
    private static let opensMax = 5

    /// Reads every block of data from its file, and returns the size of the files.
    ///
    /// - Throws: the first damage, which names its file.
    public static func verify(directory: String) throws(StorageError) -> Int {
        let database = try self.open(directory)
        for family in Family.allCases {
            let iterator = database.iterator(family)
            iterator.seek([])
            while try iterator.isValid() { iterator.next() }
        }
        return database.fileBytes(of: Family.allCases)
    }

    /// A daemon's compaction may delete a file between the reading of the manifest and the opening of that file.
    private static func open(_ directory: String) throws(StorageError) -> Database {
        let options = try DatabaseOptions(memory: DatabaseOptions.memoryMin, isForReading: true)
        options.prepareForVerifying()
        for _ in 1..<self.opensMax {
            if let database = try? Database(path: directory, options: options, isForVerifying: true) { return database }
            usleep(200_000)
        }
        return try Database(path: directory, options: options, isForVerifying: true)
    }
}

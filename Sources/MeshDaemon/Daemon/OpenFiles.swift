internal import Glibc

/// How the limit on open files is divided, so that load cannot take the descriptors that the database needs.
enum OpenFiles {
    /// What is left for HTTP connections, runs and programs. The rest is for the database and the streams to members.
    static var shared: Int {
        let limit = Int(getdtablesize())
        return limit - min(256, limit / 2)
    }

    /// A program holds four descriptors. Its start also waits while few are free.
    static var programsMax: Int { max(1, self.shared / 10) }
}

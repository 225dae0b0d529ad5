internal import Glibc
package import MeshAPI

package struct SQLStatement: Sendable {
    package var text: String
    /// Arrays and objects are passed as JSON.
    package var parameters: [JSONValue]

    package init(_ text: String, _ parameters: [JSONValue] = []) { (self.text, self.parameters) = (text, parameters) }
}

/// Executes a statement in an open transaction.
typealias SQLExecutor = (_ statement: SQLStatement, _ rowsMax: Int) throws -> SQLResult

/// The first rows of a statement's result.
package struct SQLResult: Sendable {
    private static let bytesMax = 4 << 20

    package var columns: [String] = []
    package private(set) var rows: [[JSONValue]] = []
    package private(set) var isTruncated = false
    private var bytes = 0

    package mutating func add(_ row: [JSONValue], rowsMax: Int) {
        self.bytes += JSON.encode(row).count
        self.isTruncated = self.isTruncated || self.rows.count >= rowsMax || self.bytes > Self.bytesMax
        if !self.isTruncated { self.rows.append(row) }
    }
}

/// A C library that is opened when it is first needed, so that the daemon starts without it. It is never closed.
@safe struct SharedLibrary {
    private let handle: UnsafeMutableRawPointer
    private let file: String

    init(_ file: String, package: String) throws(AgentError) {
        // `dlopen` copies the name, and returns the same handle each time.
        guard let handle = unsafe dlopen(file, RTLD_NOW) else {
            throw AgentError(
                .libraryMissing, "this node cannot load \(file)", hint: "install it; on Debian it is in \(package)")
        }
        unsafe self.handle = handle
        self.file = file
    }

    /// `Function` must be the `@convention(c)` type that the library's header declares.
    @unsafe func function<Function>(_ name: String) throws(AgentError) -> Function {
        guard let symbol = unsafe dlsym(self.handle, name) else {
            throw AgentError(.libraryMissing, "\(self.file) lacks \(name)", hint: "install a newer version")
        }
        return unsafe unsafeBitCast(symbol, to: Function.self)
    }
}

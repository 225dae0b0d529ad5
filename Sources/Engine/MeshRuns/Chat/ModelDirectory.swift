/// Finds the models that workers call by name.
package protocol ModelDirectory: Sendable {
    /// Those that may begin a name of the form `PROVIDER:MODEL`.
    var providers: [String] { get }
    func served(_ name: String) throws -> (any ChatModel)?
    func hosted(_ name: String) throws -> (any ChatModel)?
}

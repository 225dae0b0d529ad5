/// Records what one call of a sandbox does on the network.
///
/// The tasks that call it are canceled with the sandbox's call, and when the program has ended.
package protocol NetworkJournal: Sendable {
    /// Returns the write's number once it is committed. If it throws, nothing is forwarded. May be called concurrently.
    func willWrite(method: String, url: String, branches: [String]) async throws -> Int
    /// The server's status. Never called if there was no answer. Awaited before the client gets the answer.
    func didWrite(_ number: Int, status: Int) async
    func didRead(from host: String)
    /// A whole sentence with the URL and the rule that would allow it, or the limit or upstream failure.
    func didRefuse(_ explanation: String)
    /// A server has refused the credential that a rule has added. `credential` says where that comes from.
    func noteRefused(_ credential: String, by server: String, status: UInt) async
}

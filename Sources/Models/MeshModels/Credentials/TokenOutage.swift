/// A failure of an authorization server that may pass. The message lacks its subject.
package struct TokenOutage: Error {
    package let message: String
    package var hint = ""
    /// How long the server has asked its client to wait.
    package var pause: Duration?
}

/// What a provider's refusal says about the conversation that it was sent. It is never stored.
package struct Refusal: Sendable {
    package enum Cause: Sendable {
        /// An image, a document or a recording, although the model takes such files.
        case file
        /// The arguments of a tool call.
        case call
        /// Some other content of a message.
        case content
        /// The refusal does not say whether it is about the conversation at all.
        case unknown
    }

    /// A part of the request that the refusal names.
    package struct Part: Sendable {
        /// The index among the request's messages.
        package var message: Int
        /// The blob of one of its files, or the name of a file that has no blob.
        package var file: String?

        package init(message: Int, file: String? = nil) {
            self.message = message
            self.file = file
        }
    }

    package var cause: Cause
    package var parts: [Part]

    package init(_ cause: Cause, naming parts: [Part] = []) {
        self.cause = cause
        self.parts = parts
    }
}

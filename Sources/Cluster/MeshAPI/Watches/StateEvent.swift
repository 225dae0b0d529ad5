internal import MeshCore
internal import Synchronization

/// One state of an actor, as its watchers get it. It is encoded once for all of them.
package final class StateEvent: Sendable {
    private struct Body: Encodable, Sendable {
        var path: String
        var version: UInt64
        var state: RawJSON
        /// The version of the code that stored the state, or null. Nil if the actor's leader does not say.
        var codeVersion: JSONValue?

        private enum CodingKeys: String, CodingKey {
            case path, version, state
            case codeVersion = "code_version"
        }
    }

    private let body: Body
    /// By whether it shows secrets.
    private let encoded = Mutex<[Bool: RawJSON]>([:])

    /// Takes the version of the code out of the state, whose first member it is. The rest keeps its bytes.
    init(of path: ActorPath, version: UInt64, stored: RawJSON) throws {
        var body = Body(path: path.description, version: version, state: stored)
        if let range = jsonMembers(of: stored.bytes)?[StatePatch.codeVersionKey] {
            let rest = stored.bytes[range.upperBound...].drop { $0 == UInt8(ascii: ",") }
            body.codeVersion = try JSON.decode(JSONValue.self, from: stored.bytes[range])
            body.state = try JSON.decode(RawJSON.self, from: [UInt8(ascii: "{")] + Array(rest))
        }
        self.body = body
    }

    package var version: UInt64 { self.body.version }

    package var codeVersion: String? { self.body.codeVersion?.string }

    /// False if the actor's leader does not say which code has stored the state.
    package var knowsCodeVersion: Bool { self.body.codeVersion != nil }

    package var hasKeys: Bool { self.body.state.bytes.count > 2 }

    /// An object with `path`, `version`, `state` and `code_version`.
    package func json(showsSecrets: Bool) -> RawJSON {
        self.encoded.withLock { encoded in
            if let json = encoded[showsSecrets] { return json }
            var body = self.body
            if !showsSecrets { body.state = Self.redacted(body.state) }
            let json = RawJSON(encoding: body)
            encoded[showsSecrets] = json
            return json
        }
    }

    static func redacted(_ state: RawJSON) -> RawJSON {
        let value = state.value
        let redacted = Secrets.redactor.redact(value)
        return redacted == value ? state : RawJSON(redacted)
    }
}

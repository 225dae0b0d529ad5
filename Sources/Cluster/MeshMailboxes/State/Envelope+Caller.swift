internal import MeshCore

extension Envelope {
    /// Who has sent a request. Only a node sets it, and only after the version gate.
    ///
    /// It is a class, so that an envelope grows by one word.
    public final class Caller: Hashable, Sendable {
        /// The end user of a browser's token.
        public struct User: Hashable, Sendable {
            public static let nameBytesMax = 256
            public static let claimsBytesMax = 2 << 10

            public let name: String
            /// A JSON object as the token's creator wrote it, or empty.
            public let claims: String

            public init(_ name: String, claims: String = "") { (self.name, self.claims) = (name, claims) }
        }

        /// The actor or the run whose path is the message's `sender`.
        static let actor = Caller(name: nil, user: nil, isActor: true)

        /// The owner's name of the credential. Nil for the admin token, and for an actor.
        public let name: String?
        /// Nil unless the credential is a browser's token.
        public let user: User?
        public let isActor: Bool

        fileprivate init(name: String?, user: User?, isActor: Bool) {
            (self.name, self.user, self.isActor) = (name, user, isActor)
        }

        /// Nil for the admin token, of which there is nothing to say.
        public convenience init?(name: String?, user: User? = nil) {
            guard name != nil || user != nil else { return nil }
            self.init(name: name, user: user, isActor: false)
        }

        /// What sets a token's idempotency keys apart from those of all other callers. Empty for any other caller.
        ///
        /// Its first byte begins neither a path nor a slot. Fingerprints are stored, so this is a format.
        public var keyScope: [UInt8] {
            guard let user = self.user else { return [] }
            var writer = WireWriter([1])
            writer.write(text: self.name ?? "")
            writer.write(text: user.name)
            return writer.bytes
        }

        var encodedByteCount: Int {
            1 + (self.name.map { 2 + $0.utf8.count } ?? 0)
                + (self.user.map { 4 + $0.name.utf8.count + $0.claims.utf8.count } ?? 0)
        }

        public static func == (left: Caller, right: Caller) -> Bool {
            left.name == right.name && left.user == right.user && left.isActor == right.isActor
        }

        public func hash(into hasher: inout Hasher) {
            hasher.combine(self.name)
            hasher.combine(self.user)
        }
    }

    /// Whether a browser's token has sent it. Only a method that is open to browsers may get such a message.
    public var isFromToken: Bool { self.caller?.user != nil }
}

// Flags (1: a name, 2: a user and claims, 4: an actor), and then the texts that they name.

extension WireWriter {
    mutating func write(_ caller: Envelope.Caller) {
        let (name, user): (UInt8, UInt8) = (caller.name == nil ? 0 : 1, caller.user == nil ? 0 : 2)
        self.write(name | user | (caller.isActor ? 4 : 0))
        if let name = caller.name { self.write(text: name) }
        guard let user = caller.user else { return }
        self.write(text: user.name)
        self.write(text: user.claims)
    }
}

extension WireReader {
    mutating func caller() throws(WireError) -> Envelope.Caller {
        typealias User = Envelope.Caller.User
        let start = self.offset
        let flags = try self.read(UInt8.self)
        guard 1...4 ~= flags else { throw WireError(.invalidValue, at: start) }
        guard flags != 4 else { return .actor }
        let name = flags & 1 == 0 ? nil : try self.text(limit: Int(UInt16.max))
        guard flags & 2 != 0 else { return Envelope.Caller(name: name, user: nil, isActor: false) }
        let user = User(try self.text(limit: User.nameBytesMax), claims: try self.text(limit: User.claimsBytesMax))
        return Envelope.Caller(name: name, user: user, isActor: false)
    }
}

/// Reads the commands with which a push begins (gitprotocol-pack). They end at a flush packet, which the pack follows.
///
/// It refuses all but updates of branches, and whatever a server might read differently.
struct PushCommands {
    struct Update: Equatable {
        var branch: String
        var commit: String
        /// The server rejects the update unless the branch is at this commit. Nil if the branch must not exist.
        var previous: String?

        var text: String { "\(self.branch) at \(self.commit.prefix(12))" }
    }

    static let updatesMax = 16
    private static let bytesMax = 256 << 10
    private static let lengthBytes = 4
    private static let branchPrefix = "refs/heads/"
    static let malformed = Refusal("its body is not what git sends")

    private(set) var updates: [Update] = []
    private(set) var capabilities: [String] = []
    /// The branch for whose deletion the push was refused.
    private(set) var deletedBranch: String?
    private(set) var isComplete = false
    /// All that it was given, which may include the start of the pack.
    private(set) var bytes: [UInt8] = []
    private var position = 0

    /// Before a large push, git sends a flush packet alone to try its credentials.
    var isProbe: Bool { self.isComplete && self.bytes.count == Self.lengthBytes }

    /// As much of the pack as it was given, once it is complete.
    var pack: ArraySlice<UInt8> { self.bytes.dropFirst(self.position + Self.lengthBytes) }

    /// Takes the next bytes of the body, however it is divided.
    mutating func append(_ more: some Sequence<UInt8>) throws(Refusal) {
        self.bytes += more
        while !self.isComplete, case let rest = self.bytes[self.position...], rest.count >= Self.lengthBytes {
            guard let length = Self.packetLength(of: rest), length == 0 || length > Self.lengthBytes else {
                throw Self.malformed
            }
            guard self.position + length <= Self.bytesMax else {
                throw Refusal("its commands have more than \(Self.bytesMax >> 10) KiB")
            }
            guard rest.count >= length else { return }
            if length == 0 {
                self.isComplete = true
            } else {
                try self.read(rest.prefix(length).dropFirst(Self.lengthBytes))
            }
            self.position += length
        }
    }

    /// Nil unless the bytes begin with a packet's length.
    static func packetLength(of bytes: ArraySlice<UInt8>) -> Int? {
        let digits = bytes.prefix(Self.lengthBytes)
        guard digits.count == Self.lengthBytes, digits.allSatisfy(Self.isHexDigit) else { return nil }
        return Int(String(decoding: digits, as: UTF8.self), radix: 16)
    }

    /// Follows git-check-ref-format.
    static func isBranchName(_ name: String) -> Bool {
        let bytes = Array(name.utf8)
        let dot = UInt8(ascii: ".")
        guard bytes.count <= 200, bytes.last != dot, !bytes.contains("..".utf8), !bytes.contains("@{".utf8),
            bytes.allSatisfy({ $0 > 0x20 && !"~^:?*[\\\u{7F}".utf8.contains($0) })
        else { return false }
        return bytes.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
            .allSatisfy { !$0.isEmpty && $0.first != dot && !$0.suffix(5).elementsEqual(".lock".utf8) }
    }

    private mutating func read(_ packet: ArraySlice<UInt8>) throws(Refusal) {
        let line = packet.dropLast(packet.last == 0x0A ? 1 : 0)
        let command = line.prefix { $0 != 0 }
        let capabilities = line.dropFirst(command.count + 1)
        guard !command.starts(with: "push-cert".utf8) else {
            throw Refusal("no rule can allow a signed push; push without --signed")
        }
        // With options, a forge merges the branch or changes the repository's settings.
        guard !capabilities.contains("push-options".utf8) else {
            throw Refusal("no rule can allow push options; push without -o")
        }
        // Only the first command has capabilities. A server may read them as part of a later command's branch.
        guard self.updates.isEmpty || command.count == line.count, capabilities.allSatisfy({ $0 >= 0x20 }) else {
            throw Self.malformed
        }
        let words = command.split(separator: 0x20, omittingEmptySubsequences: false)
        if words.count == 2, words[0].elementsEqual("shallow".utf8), Self.isID(words[1]) { return }
        guard words.count == 3, Self.isID(words[0]), Self.isID(words[1]), words[0].count == words[1].count,
            let name = String(validating: words[2], as: UTF8.self), Self.isBranchName(name)
        else { throw Self.malformed }
        guard words[2].starts(with: Self.branchPrefix.utf8) else {
            throw Refusal("\(name) is not a branch, and no rule can allow tags or other references")
        }
        let branch = String(decoding: words[2].dropFirst(Self.branchPrefix.count), as: UTF8.self)
        self.capabilities += capabilities.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
        guard let commit = Self.commit(words[1]) else {
            self.deletedBranch = branch
            throw Refusal("it would delete the branch \(branch), which no rule can allow")
        }
        guard self.updates.count < Self.updatesMax else {
            throw Refusal("a push may update at most \(Self.updatesMax) branches")
        }
        self.updates.append(Update(branch: branch, commit: commit, previous: Self.commit(words[0])))
    }

    /// Nil for the id of zeros, which stands for no commit.
    private static func commit(_ id: ArraySlice<UInt8>) -> String? {
        id.allSatisfy { $0 == UInt8(ascii: "0") } ? nil : String(decoding: id, as: UTF8.self)
    }

    /// SHA-1 or SHA-256.
    static func isID(_ word: ArraySlice<UInt8>) -> Bool {
        [40, 64].contains(word.count) && word.allSatisfy(Self.isHexDigit)
    }

    private static func isHexDigit(_ byte: UInt8) -> Bool { "0123456789abcdef".utf8.contains(byte) }
}

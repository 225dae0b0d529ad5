internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuns

/// Hides the credentials that applied agents and flows have written out, and puts them back into an edited text.
///
/// A mask is derived from its secret, so it never stands for another one after a definition has changed.
struct SecretMasks {
    private static let prefix = "__secret_"
    private static let digits = 12

    /// The longest first, since one may contain another.
    private let secrets: [String]

    init(of definitions: [ActorDefinition]) {
        let secrets = Set(definitions.compactMap(\.json).flatMap { NamedSecrets(in: $0).values })
        self.secrets = secrets.filter { !$0.isEmpty }.sorted { ($1.count, $0) < ($0.count, $1) }
    }

    static func occur(in text: String) -> Bool { self.first(in: text) != nil }

    func hiding(inYAML text: String) throws(DocumentError) -> String {
        var text = text
        for secret in self.secrets { text = try Self.replacing(secret, with: Self.mask(of: secret), in: text) }
        return text
    }

    func hiding(_ text: String) -> String { self.secrets.reduce(text) { $0.replacing($1, with: Self.mask(of: $1)) } }

    func restoring(_ text: String) throws(DocumentError) -> String {
        var restored = text
        for secret in self.secrets where restored.contains(Self.mask(of: secret)) {
            restored = try Self.replacing(Self.mask(of: secret), with: secret, in: restored)
        }
        guard let mask = Self.first(in: restored) else { return restored }
        let lines = text.prefix(upTo: text.firstRange(of: mask)?.lowerBound ?? text.startIndex)
            .split(separator: "\n", omittingEmptySubsequences: false)
        throw DocumentError(
            "'\(mask)' hides a secret that no applied definition has any more",
            at: Document.Place(line: lines.count, column: (lines.last?.count ?? 0) + 1),
            hint: "write the value again, or name a variable of the node as ${NAME}")
    }

    private static func mask(of secret: String) -> String {
        self.prefix + digest("mask", secret).prefix(self.digits) + "__"
    }

    private static func first(in text: String) -> Substring? {
        text.ranges(of: self.prefix).lazy.map { text[$0.lowerBound...].prefix(self.prefix.count + self.digits + 2) }
            .first { $0.hasSuffix("__") && $0.dropFirst(self.prefix.count).count(where: \.isHexDigit) == self.digits }
    }

    /// Most secrets read the same in any quotes. The others need the editor, and then only comments still have them.
    private static func replacing(_ old: String, with new: String, in text: String) throws(DocumentError) -> String {
        guard !(old + new).allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_./+=".contains($0)) }) else {
            return text.replacing(old, with: new)
        }
        var editor = try YAMLEditor(text)
        try editor.replace(old, with: new)
        return editor.text.replacing(old, with: new)
    }
}

extension CallerDefinitions {
    /// The masks of the definitions that the caller can read anyway. Empty unless the text has a mask.
    func masks(for text: String) async -> SecretMasks {
        guard SecretMasks.occur(in: text) else { return SecretMasks(of: []) }
        let views = await self.list(kind: "all").filter { Drafts.kinds.contains($0.kind) }
        return SecretMasks(of: views.compactMap { self.definition(named: $0.key ?? $0.name) })
    }
}

extension MeshError {
    init(_ error: DocumentError) { self.init(.invalidArgument, error.description, hint: error.hint) }
}

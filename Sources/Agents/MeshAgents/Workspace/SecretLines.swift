internal import MeshAPI
internal import MeshWorkspaces

/// The lines of a text that belong to a secret of several lines, such as a PEM key.
///
/// A result that numbers its lines, or shows only some, no longer has the whole secret for the step to recognize.
struct SecretLines {
    /// How far a secret may reach beyond the lines that are shown.
    static var marginBytes: Int { ToolSecrets.redactors.map(\.longestBytes).max() ?? 0 }

    /// The numbers of the lines that it can answer for.
    let numbers: Range<Int>
    private var redacted: [Int: ArraySlice<UInt8>] = [:]

    init(_ wanted: Range<Int>, of block: TextBlock) {
        self.numbers = wanted.clamped(to: block.numbers)
        guard !self.numbers.isEmpty, case let redactors = ToolSecrets.redactors,
            let margin = redactors.map(\.longestBytes).max(), case let lines = block.lines(self.numbers),
            let start = lines.first?.startIndex, let end = lines.last?.endIndex
        else { return }
        var text = start < margin ? block.margins.before : []
        text += block.bytes[..<start].suffix(margin)
        let shift = start - text.count
        text += block.bytes[start...].prefix(end - start + margin)
        if end + margin > block.bytes.count { text += block.margins.after }
        let secrets = redactors.flatMap { $0.matches(in: text) }.filter { text[$0].contains(0x0A) }
            .map { $0.lowerBound + shift..<$0.upperBound + shift }.sorted { $0.lowerBound < $1.lowerBound }
        for (number, line) in zip(self.numbers, lines) {
            let parts = secrets.filter { $0.overlaps(line.indices) }
            if !parts.isEmpty { self.redacted[number] = Self.hiding(parts, in: line) }
        }
    }

    /// What is shown in place of this line. Nil if it is no part of such a secret.
    subscript(number: Int) -> ArraySlice<UInt8>? { self.redacted[number] }

    private static func hiding(_ secrets: [Range<Int>], in line: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var shown = ArraySlice<UInt8>()
        var rest = line
        for secret in secrets where secret.overlaps(rest.indices) {
            let part = secret.clamped(to: rest.indices)
            shown += rest[..<part.lowerBound]
            shown += Redactor.placeholder.utf8
            rest = rest[part.upperBound...]
        }
        return shown + rest
    }
}

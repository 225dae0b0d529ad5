internal import MeshAPI
internal import MeshWorkspaces

/// The lines of a text that belong to a secret of several lines, such as a PEM key.
///
/// A result that numbers its lines, or shows only some, no longer has the whole secret for the step to recognize.
struct SecretLines {
    /// How far a secret may reach beyond the lines that are shown.
    private static let marginLines = 2_000
    private static let placeholder = Array(Redactor.placeholder.utf8)[...]

    /// The numbers of the lines that it can answer for.
    let numbers: Range<Int>
    private var redacted: [Int: ArraySlice<UInt8>] = [:]

    init(_ wanted: Range<Int>, of block: TextBlock) {
        self.numbers = wanted.clamped(to: block.numbers)
        guard !self.numbers.isEmpty, case let redactors = ToolSecrets.redactors, !redactors.isEmpty else { return }
        let first = max(block.numbers.lowerBound, self.numbers.lowerBound - Self.marginLines)
        // A secret may end with a line end.
        let lines = block.lines(first..<self.numbers.upperBound + Self.marginLines) + [[]]
        // The block has only line feeds, whatever the file and the secret have.
        for end: [UInt8] in [[0x0A], [0x0D, 0x0A]] {
            self.find(in: lines, numberedFrom: first) { part in
                let text = redactors.reduce(Array(part.joined(separator: end))) { $1.redact($0) }
                return end.count == 1 ? text[...] : text.filter { $0 != 0x0D }[...]
            }
        }
    }

    /// What is shown in place of this line. Nil if it is no part of such a secret.
    subscript(number: Int) -> ArraySlice<UInt8>? { self.redacted[number] }

    /// Redaction joins the lines of a secret into one. This finds out which lines each of its lines stands for.
    private mutating func find(
        in lines: [ArraySlice<UInt8>], numberedFrom first: Int,
        redacting redact: (ArraySlice<ArraySlice<UInt8>>) -> ArraySlice<UInt8>
    ) {
        var rest = redact(lines[...]).split(separator: 0x0A, omittingEmptySubsequences: false)[...]
        var index = 0
        while let shown = rest.first, case let joined = lines.count - index - rest.count, joined > 0 {
            let ends = index...index + joined
            guard let last = lines[index] == shown ? index : ends.first(where: { redact(lines[index...$0]) == shown })
            else {
                // This happens if one secret begins with another.
                self.redacted[first + index] = Self.placeholder
                index += 1
                continue
            }
            if last > index {
                let cut = shown.ranges(of: Self.placeholder).last?.upperBound ?? shown.endIndex
                for inner in index...last { self.redacted[first + inner] = Self.placeholder }
                self.redacted[first + index] = shown[..<cut]
                self.redacted[first + last] = lines[last] == shown[cut...] ? nil : Self.placeholder + shown[cut...]
            }
            rest.removeFirst()
            index = last + 1
        }
    }
}

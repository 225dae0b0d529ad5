/// Replaces a set of texts wherever they occur.
package struct Redactor: Sendable {
    package static let placeholder = "[redacted]"

    /// By their first byte, the longest first. Empty if there are none.
    private var patterns: [[[UInt8]]] = []

    package init(patterns: some Sequence<[UInt8]>) {
        for pattern in Set(patterns).sorted(by: { $0.count > $1.count }) {
            guard let first = pattern.first else { continue }
            if self.patterns.isEmpty { self.patterns = Array(repeating: [], count: 256) }
            self.patterns[Int(first)].append(pattern)
        }
    }

    /// Also finds the secrets as they stand in JSON, in a URL, in base64, and with other line ends.
    package init(_ secrets: some Sequence<String> = []) { self.init(patterns: secrets.flatMap(Self.spellings)) }

    package var isEmpty: Bool { self.patterns.isEmpty }

    /// The size of the longest text that it finds.
    package var longestBytes: Int { self.patterns.compactMap(\.first?.count).max() ?? 0 }

    package func redact(_ bytes: [UInt8]) -> [UInt8] { Self.replacing(self.matches(in: bytes), in: bytes) }

    package func redact(_ text: String) -> String {
        guard !self.isEmpty, case let bytes = Array(text.utf8), case let found = self.matches(in: bytes), !found.isEmpty
        else { return text }
        return String(decoding: Self.replacing(found, in: bytes), as: UTF8.self)
    }

    /// In strings and keys.
    package func redact(_ value: JSONValue) -> JSONValue {
        guard !self.isEmpty else { return value }
        switch value {
        case .string(let text): return .string(self.redact(text))
        case .array(let elements): return .array(elements.map { self.redact($0) })
        case .object(let members):
            var result = JSONObject()
            for (key, member) in members { result[self.redact(key)] = self.redact(member) }
            return .object(result)
        default: return value
        }
    }

    package func redact(_ error: AgentError) -> AgentError {
        AgentError(
            self.redact(error.code), self.redact(error.message), hint: self.redact(error.hint),
            details: error.details.map { self.redact($0) }
        ).thrown(by: error.step)
    }

    /// In order. Matches that overlap become one.
    package func matches(in bytes: [UInt8]) -> [Range<Int>] {
        guard !self.isEmpty else { return [] }
        var found: [Range<Int>] = []
        for start in bytes.indices {
            for pattern in self.patterns[Int(bytes[start])]
            where Self.sharedCount(of: pattern, bytes, at: start) == pattern.count {
                let end = start + pattern.count
                if let last = found.last, start < last.upperBound {
                    found[found.count - 1] = last.lowerBound..<max(end, last.upperBound)
                } else {
                    found.append(start..<end)
                }
                break
            }
        }
        return found
    }

    /// The first position from which `bytes` are the beginning of a pattern, and not all of it.
    func unfinishedMatch(in bytes: [UInt8]) -> Int? {
        guard !self.isEmpty else { return nil }
        return bytes.indices.first { start in
            self.patterns[Int(bytes[start])].contains {
                start + $0.count > bytes.count && start + Self.sharedCount(of: $0, bytes, at: start) == bytes.count
            }
        }
    }

    static func replacing(_ ranges: [Range<Int>], in bytes: [UInt8]) -> [UInt8] {
        guard !ranges.isEmpty else { return bytes }
        var (result, position): ([UInt8], Int) = ([], 0)
        for range in ranges {
            result += bytes[position..<range.lowerBound]
            result += self.placeholder.utf8
            position = range.upperBound
        }
        return result + bytes[position...]
    }

    private static func sharedCount(of pattern: [UInt8], _ bytes: [UInt8], at start: Int) -> Int {
        var count = 0
        while count < pattern.count, start + count < bytes.count, pattern[count] == bytes[start + count] { count += 1 }
        return count
    }

    private static func spellings(of secret: String) -> [[UInt8]] {
        let bytes = Array(secret.utf8)
        let escaped = Array(JSON.encode(JSONValue.string(secret)).dropFirst().dropLast())
        let encoded = bytes.flatMap { byte -> [UInt8] in
            guard !byte.isAlphanumeric, !"-._~".utf8.contains(byte) else { return [byte] }
            return Array(((byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)).utf8)
        }
        let others = self.base64(of: bytes) + self.withEachLineEnd(secret)
        return [bytes, escaped, encoded] + others.filter { $0.count >= Credentials.bytesMin }
    }

    /// An editor or git may have converted a file's line ends, and may have dropped the last one.
    private static func withEachLineEnd(_ secret: String) -> [[UInt8]] {
        let ends: [Character] = ["\n", "\r\n", "\r"]
        var lines = secret.split(omittingEmptySubsequences: false) { ends.contains($0) }
        guard lines.count > 1 else { return [] }
        while lines.last?.isEmpty == true { lines.removeLast() }
        return ends.map { Array(lines.joined(separator: String($0)).utf8) }
    }

    /// In base64 a text has three forms, by its offset. The characters at its ends also depend on its neighbors.
    static func base64(of bytes: [UInt8]) -> [[UInt8]] {
        (0..<3).map { offset -> [UInt8] in
            let text = Base64.encode([UInt8](repeating: 0, count: offset) + bytes)
            return Array(text.utf8.prefix((offset + bytes.count) * 4 / 3).dropFirst((offset * 4 + 2) / 3))
        }
    }
}

extension UInt8 {
    var isDigit: Bool { 0x30...0x39 ~= self }
    var isAlphanumeric: Bool { self.isDigit || 0x61...0x7A ~= self | 0x20 }
}

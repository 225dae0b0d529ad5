internal import MeshCore

/// One member of a tar archive, in POSIX's pax format. Its content follows, padded to whole blocks.
package struct TarHeader: Sendable {
    package enum Kind: Hashable, Sendable {
        case file(size: Int)
        case directory
        case link(to: String)
        /// A further name of an earlier member.
        case hardLink(to: String)
    }

    fileprivate static let blockBytes = 512
    package static let archiveEnd = [UInt8](repeating: 0, count: 2 * blockBytes)

    package var path: String
    package var kind: Kind
    package var mode: Int
    /// In nanoseconds since 1970.
    package var modified: Int

    package init(path: String, kind: Kind, mode: Int, modified: Int) {
        self.path = path
        self.kind = kind
        self.mode = mode
        self.modified = modified
    }

    package init(_ entry: FileEntry, at path: WorkPath) {
        let kind = entry.target.map(Kind.link) ?? (entry.isDirectory ? .directory : .file(size: entry.size))
        self.init(path: path.text, kind: kind, mode: entry.mode, modified: entry.modified)
    }

    package static func padding(after size: Int) -> [UInt8] {
        [UInt8](repeating: 0, count: (Self.blockBytes - size % Self.blockBytes) % Self.blockBytes)
    }

    /// An extended header has what the fields of the plain one cannot: long names, and exact times.
    package var bytes: [UInt8] {
        let (type, size, target): (Unicode.Scalar, Int, String?) =
            switch self.kind {
            case .file(let size): ("0", size, nil)
            case .directory: ("5", 0, nil)
            case .link(let target): ("2", 0, target)
            case .hardLink(let target): ("1", 0, target)
            }
        let (seconds, rest) = self.modified.magnitude.quotientAndRemainder(dividingBy: 1_000_000_000)
        let time = "\(self.modified < 0 ? "-" : "")\(seconds).\(String(1_000_000_000 + rest).dropFirst())"
        var fields = ["path=" + self.path, "mtime=" + time] + (target.map { ["linkpath=" + $0] } ?? [])
        if size >= 1 << 33 { fields.append("size=\(size)") }
        let records = fields.flatMap { field in
            // The length counts its own digits.
            let rest = field.utf8.count + 2
            return "\(rest + String(rest + String(rest).count).count) \(field)\n".utf8
        }
        return self.block(named: "PaxHeader", type: "x", size: records.count, target: "") + records
            + Self.padding(after: records.count)
            + self.block(named: self.path, type: type, size: size, target: target ?? "")
    }

    private func block(named name: String, type: Unicode.Scalar, size: Int, target: String) -> [UInt8] {
        var block = [UInt8](repeating: 0, count: Self.blockBytes)
        func put(_ text: String, at offset: Int, bytesMax: Int = 100) {
            let bytes = Array(text.utf8.prefix(bytesMax))
            block.replaceSubrange(offset..<offset + bytes.count, with: bytes)
        }
        func put(_ number: Int, at offset: Int, digits: Int) {
            let text = String(min(max(0, number), (1 << (3 * digits)) - 1), radix: 8)
            put(String(repeating: "0", count: digits - text.count) + text, at: offset)
        }
        put(name, at: 0)
        for (number, offset) in [(self.mode, 100), (0, 108), (0, 116)] { put(number, at: offset, digits: 7) }
        put(size, at: 124, digits: 11)
        put(self.modified / 1_000_000_000, at: 136, digits: 11)
        put("        \(type)", at: 148)
        put(target, at: 157)
        put("ustar\u{0}00", at: 257)
        put(Self.checksum(of: block), at: 148, digits: 7)
        return block
    }

    fileprivate static func checksum(of block: [UInt8]) -> Int {
        var sum = 8 * 0x20
        for byte in block[..<148] + block[156...] where byte != 0 { sum += Int(byte) }
        return sum
    }
}

/// Reads an archive in the formats ustar, pax and GNU while it arrives.
package final class TarReader {
    private static let extensionBytesMax = 1 << 20
    private static let extensionsMax = 8

    private var buffer: ArraySlice<UInt8> = []
    private var padding = 0
    private let source: () async throws -> [UInt8]?

    /// `source` returns the archive's next bytes, and nil after the last.
    package init(_ source: @escaping () async throws -> [UInt8]?) { self.source = source }

    /// Nil at the archive's end. The content of a file must be read before the next call.
    package func next() async throws -> TarHeader? {
        var extended: [String: [UInt8]] = [:]
        for _ in 0...Self.extensionsMax {
            _ = try await self.read(self.padding)
            let block = try await self.read(TarHeader.blockBytes)
            guard block.contains(where: { $0 != 0 }) else { return nil }
            func field(_ offset: Int, _ count: Int) -> [UInt8] {
                Array(block[offset..<offset + count].prefix { $0 != 0 })
            }
            func octal(_ offset: Int, _ count: Int) -> Int? {
                Int(String(decoding: field(offset, count).filter { $0 != 0x20 }, as: UTF8.self), radix: 8)
            }
            guard octal(148, 8) == TarHeader.checksum(of: block), let mode = octal(100, 8),
                let size = extended["size"].map({ Int(String(decoding: $0, as: UTF8.self)) }) ?? octal(124, 12),
                size >= 0
            else { throw Self.invalid("it has a damaged header, or is compressed") }
            let type = Unicode.Scalar(block[156])
            self.padding = TarHeader.padding(after: size).count
            if "xgLK".unicodeScalars.contains(type) {
                guard size <= Self.extensionBytesMax else { throw Self.invalid("an extended header is too long") }
                let bytes = try await self.read(size)
                if type == "x" { extended.merge(try Self.records(in: bytes)) { $1 } }
                if type == "L" || type == "K" { extended[type == "L" ? "path" : "linkpath"] = bytes.filter { $0 != 0 } }
                continue
            }
            let prefix = field(257, 6) == Array("ustar".utf8) ? field(345, 155) : []
            let path = try Self.text(extended["path"] ?? (prefix.isEmpty ? [] : prefix + [0x2F]) + field(0, 100))
            let target = try Self.text(extended["linkpath"] ?? field(157, 100))
            let isSparse = extended.keys.contains { $0.hasPrefix("GNU.sparse") }
            let kind: TarHeader.Kind =
                switch type {
                case "0" where !isSparse, "\0", "7": .file(size: size)
                case "1" where size == 0: .hardLink(to: target)
                case "2" where size == 0: .link(to: target)
                case "5" where size == 0: .directory
                default: throw Self.invalid("\(path.debugDescription) is no plain file, directory or link")
                }
            let time = extended["mtime"].map { String(decoding: $0, as: UTF8.self) } ?? String(octal(136, 12) ?? 0)
            return TarHeader(path: path, kind: kind, mode: mode, modified: Self.nanoseconds(time))
        }
        throw Self.invalid("a member has too many extended headers")
    }

    /// Exactly `count` bytes.
    package func read(_ count: Int) async throws -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count + self.buffer.count < count {
            bytes += self.buffer
            guard let more = try await self.source() else { throw Self.invalid("it ends too early") }
            self.buffer = more[...]
        }
        let rest = count - bytes.count
        bytes += self.buffer.prefix(rest)
        self.buffer = self.buffer.dropFirst(rest)
        return bytes
    }

    private static func records(in bytes: [UInt8]) throws -> [String: [UInt8]] {
        var records = [String: [UInt8]]()
        var rest = bytes[...]
        while let space = rest.firstIndex(of: 0x20) {
            guard let length = Int(String(decoding: rest[..<space], as: UTF8.self)), 1...rest.count ~= length,
                case let record = rest.prefix(length).dropLast(), let equals = record.firstIndex(of: 0x3D),
                space < equals
            else { throw Self.invalid("it has a damaged extended header") }
            records[String(decoding: record[space + 1..<equals], as: UTF8.self)] = Array(record[(equals + 1)...])
            rest = rest.dropFirst(length)
        }
        return records
    }

    private static func nanoseconds(_ text: String) -> Int {
        let parts = text.split(separator: ".")
        let seconds = min(max(parts.first.flatMap { Int($0) } ?? 0, -9_000_000_000), 9_000_000_000)
        let fraction = parts.dropFirst().first.flatMap { Int(($0 + "00000000").prefix(9)) } ?? 0
        return seconds * 1_000_000_000 + (text.hasPrefix("-") ? -fraction : fraction)
    }

    private static func text(_ bytes: [UInt8]) throws -> String {
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw Self.invalid(
                "the name \(String(decoding: bytes.prefix(80), as: UTF8.self).debugDescription) is not UTF-8")
        }
        return text
    }

    private static func invalid(_ reason: String) -> MeshError {
        MeshError(
            .invalidArgument, "the tar archive cannot be read: \(reason)",
            hint: "send an archive that is not compressed, as 'tar -cf - -C DIRECTORY .' writes it")
    }
}

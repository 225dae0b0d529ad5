internal import MeshCore
internal import MeshMailboxes

/// A time zone in the format TZif, version 2 or later (RFC 8536).
struct ZoneFile {
    /// `Cron` looks 48 years ahead.
    private static let years = 50

    let bytes: [UInt8]
    private let first: Int64
    private let changes: [ZoneOffsets.Change]
    /// For the time after the last change.
    private let rule: ZoneRule?

    /// Nil also for a file that counts leap seconds, as the system's clock does not.
    init?(_ bytes: [UInt8]) {
        var rest = bytes[...]
        func take(_ count: Int) -> ArraySlice<UInt8>? {
            guard count <= rest.count else { return nil }
            defer { rest = rest.dropFirst(count) }
            return rest.prefix(count)
        }
        /// The block of data that follows a header, with the numbers of its transitions and types.
        func block(timeBytes: Int) -> (data: [UInt8], times: Int, types: Int)? {
            guard let header = take(44).map(Array.init), header.starts(with: "TZif".utf8), header[4] != 0 else {
                return nil
            }
            let counts = stride(from: 20, to: 44, by: 4).map { Int(Self.integer(header[$0..<$0 + 4])) }
            let flags = counts[0] + counts[1]
            let leaps = counts[2]
            let times = counts[3]
            let types = counts[4]
            let letters = counts[5]
            guard counts.allSatisfy({ $0 >= 0 }), leaps == 0, types > 0 else { return nil }
            return take(times * (timeBytes + 1) + types * 6 + letters + flags).map { (Array($0), times, types) }
        }
        guard block(timeBytes: 4) != nil, let (data, times, types) = block(timeBytes: 8) else { return nil }
        let offsets = (0..<types).map { Self.integer(data[(times * 9 + $0 * 6)...].prefix(4)) }
        var changes: [ZoneOffsets.Change] = []
        for index in 0..<times {
            let type = Int(data[times * 8 + index])
            guard type < types else { return nil }
            changes.append(ZoneOffsets.Change(at: Self.integer(data[(index * 8)...].prefix(8)), offset: offsets[type]))
        }
        let footer = String(decoding: rest.filter { $0 != 0x0A }, as: UTF8.self)
        let rule = ZoneRule(footer)
        guard footer.isEmpty || rule != nil, ZoneOffsets(first: offsets[0], changes: changes) != nil else { return nil }
        self.bytes = bytes
        self.first = offsets[0]
        self.changes = changes
        self.rule = rule
    }

    /// Big-endian, with a sign.
    private static func integer(_ bytes: ArraySlice<UInt8>) -> Int64 {
        bytes.reduce((bytes.first ?? 0) < 0x80 ? 0 : -1) { $0 << 8 | Int64($1) }
    }

    /// The offsets from shortly before a time, in milliseconds since 1970.
    func offsets(from time: UInt64) -> ZoneOffsets {
        // An hour that comes twice may have begun before.
        let start = Int64(time / 1000) - 2 * 86_400
        let year = CivilDate(dayNumber: Int(start / 86_400)).year
        let ruled = (year - 1...year + Self.years).flatMap { self.rule?.changes(in: $0) ?? [] }
        var first = self.first
        var changes: [ZoneOffsets.Change] = []
        for change in self.changes + ruled.filter({ $0.at > self.changes.last?.at ?? .min }) {
            // Where daylight saving lasts all year, it ends and begins at the same moment.
            while let last = changes.last, last.at >= change.at { changes.removeLast() }
            if change.at <= start { first = change.offset } else { changes.append(change) }
        }
        return ZoneOffsets(first: first, changes: changes) ?? .utc
    }
}

internal import MeshAPI
package import MeshCore
internal import MeshMailboxes

/// The system's zone data, by IANA name.
package struct TimeZones: Sendable {
    /// Files of the zone directory that differ from machine to machine.
    private static let localNames = ["localtime", "posixrules"]

    private let read: @Sendable (String) -> [UInt8]?

    /// - Parameter read: returns the file at a path relative to the zone directory.
    package init(read: @escaping @Sendable (String) -> [UInt8]?) { self.read = read }

    package func check(_ name: String) throws(MeshError) { _ = try self.zone(named: name) }

    /// In seconds, at a time in milliseconds. Nil unless the zone has data.
    package func offset(in name: String, at time: UInt64) -> Int? {
        (try? self.offsets(of: name, from: time)).map { Int($0.offset(at: time)) }
    }

    /// Nil for UTC.
    func offsets(of name: String, from time: UInt64) throws(MeshError) -> ZoneOffsets? {
        try self.zone(named: name)?.offsets(from: time)
    }

    /// Nil for UTC, which needs no data.
    func zone(named name: String) throws(MeshError) -> ZoneFile? {
        guard name != "UTC" else { return nil }
        let isName = name.split(separator: "/", omittingEmptySubsequences: false).allSatisfy { part in
            !part.isEmpty && part.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_+-".contains($0)) }
        }
        if isName, !Self.localNames.contains(name), let file = self.read(name).flatMap({ ZoneFile($0) }) { return file }
        throw MeshError(
            .invalidArgument, "unknown time zone '\(printable(String(name.prefix(64))))'",
            hint: self.read("Etc/UTC") == nil
                ? "a node has no zone data; install the package tzdata on every node, or set TZDIR"
                : "give an IANA name with its capitals, such as Europe/Berlin or America/New_York", accepted: .yes)
    }
}

extension ZoneOffsets {
    /// RFC 3339 with this zone's offset: `2027-03-28T03:00:00+02:00`.
    func localTime(_ milliseconds: UInt64) -> String {
        let second = Int64(milliseconds / 1000)
        let offset = self.offset(at: milliseconds)
        let clock = wallTime(UInt64(max(0, second + offset)) * 1000).dropLast(".000Z".count)
        let minutes = Int(abs(offset) / 60)
        return "\(clock)\(offset < 0 ? "-" : "+")\(padded(minutes / 60, to: 2)):\(padded(minutes % 60, to: 2))"
    }
}

internal import Glibc

/// Processors, memory and disk as this process may use them.
struct HostReading: Hashable, Sendable {
    struct Room: Hashable, Sendable {
        var totalBytes: UInt64
        var freeBytes: UInt64
    }

    /// Hundredths of a processor: a control group may leave one and a half.
    var cpuHundredths: Int?
    var memory: Room?
    /// The room on the file system of the data directory.
    var disk: Room?
    /// What could not be read, and why.
    var failures: [String: String] = [:]

    static let architecture: String = {
        #if arch(x86_64)
            "x86_64"
        #elseif arch(arm64)
            "aarch64"
        #else
            "other"
        #endif
    }()

    init(dataDirectory: String) {
        self.init(read: fileText)
        self.disk = room(below: dataDirectory)
        if self.disk == nil { self.failures["disk"] = "the file system of \(dataDirectory) does not report its size" }
    }

    /// From files as `read` gives them.
    init(read: @escaping (String) -> String?) {
        let groups = ControlGroups(read: read)
        if let allowed = processors(in: read("/proc/self/status") ?? "", online: read("/sys/devices/system/cpu/online"))
        {
            self.cpuHundredths = min(allowed * 100, groups.cpuHundredths ?? .max)
        } else {
            self.failures["cpu"] = "/proc/self/status has no Cpus_allowed_list"
        }
        self.memory = Self.memory(groups, read)
        if self.memory == nil { self.failures["memory"] = "/proc/meminfo lacks MemTotal or MemAvailable" }
    }

    fileprivate static func memory(_ groups: ControlGroups, _ read: (String) -> String?) -> Room? {
        let text = read("/proc/meminfo") ?? ""
        guard let total = kibibytes("MemTotal", in: text), let available = kibibytes("MemAvailable", in: text) else {
            return nil
        }
        let limits = groups.memoryBytes
        return Room(
            totalBytes: limits.reduce(total) { min($0, $1.limit) },
            freeBytes: limits.reduce(available) { min($0, $1.left) })
    }
}

/// The memory alone, for whoever looks often.
struct MemoryReading {
    let groups = ControlGroups(read: fileText)

    var room: HostReading.Room? { HostReading.memory(self.groups, fileText) }
}

/// The text of a file of the kernel.
private func fileText(_ path: String) -> String? {
    guard let bytes = try? FileIO.read(path, limit: 4 << 20) else { return nil }
    return String(decoding: bytes, as: UTF8.self)
}

/// `Cpus_allowed_list: 0-3,8`: what affinity and cpusets leave. The list also names processors that could be plugged in.
private func processors(in status: String, online: String?) -> Int? {
    let name = "Cpus_allowed_list:"
    guard let line = status.split(separator: "\n").first(where: { $0.hasPrefix(name) }),
        let allowed = ranges(in: line.dropFirst(name.count))
    else { return nil }
    let present = online.flatMap { ranges(in: $0[...]) } ?? []
    let count = allowed.reduce(0) { sum, range in present.reduce(sum) { $0 + range.clamped(to: $1).count } }
    return count > 0 ? count : allowed.reduce(0) { $0 + $1.count }
}

private func ranges(in list: Substring) -> [Range<Int>]? {
    let words = list.split(whereSeparator: \.isWhitespace)
    guard words.count == 1 else { return nil }
    var ranges: [Range<Int>] = []
    for range in words[0].split(separator: ",", omittingEmptySubsequences: false) {
        let bounds = range.split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false).map { UInt32($0) }
        guard let first = bounds.first ?? nil, let last = bounds.last ?? nil, first <= last, last < 1 << 20 else {
            return nil
        }
        ranges.append(Int(first)..<Int(last) + 1)
    }
    return ranges
}

private func kibibytes(_ name: String, in text: String) -> UInt64? {
    field(name, in: text).flatMap { $0 <= .max / 1024 ? $0 * 1024 : nil }
}

/// The room in the directory, or in the nearest above it that exists: a probe can come before the first start.
private func room(below path: String) -> HostReading.Room? {
    var path = path[...]
    while true {
        var status = statvfs()
        if unsafe statvfs(String(path.isEmpty ? "/" : path), &status) == 0 {
            guard status.f_blocks > 0 else { return nil }
            let block = UInt64(status.f_frsize)
            return HostReading.Room(
                totalBytes: UInt64(status.f_blocks) * block, freeBytes: UInt64(status.f_bavail) * block)
        }
        guard errno == ENOENT, let slash = path.lastIndex(of: "/") else { return nil }
        path = path[..<slash]
    }
}

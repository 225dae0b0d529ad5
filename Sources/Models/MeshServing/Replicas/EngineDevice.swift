/// A device as `llama-server --list-devices` lists it.
public struct EngineDevice: Hashable, Sendable {
    /// What `--device` takes, such as `Vulkan1`.
    public var name: String
    public var description: String
    /// In bytes.
    public var total: Int
    public var free: Int
    public var isIntegrated = false

    /// Such as `vulkan`, `cuda`, `rocm` or `sycl`.
    public var backend: String { self.name.prefix { !$0.isNumber }.lowercased() }

    /// The devices of a listing, in its order. Log lines are skipped, and so are devices without memory, such as BLAS.
    public static func all(inListing listing: String) -> [EngineDevice] {
        listing.split(whereSeparator: \.isNewline).compactMap { EngineDevice(line: $0) }.filter { $0.total > 0 }
    }

    /// Whether the verbose log of loading a model shows the device as an integrated GPU.
    ///
    /// Only some builds log Vulkan's own word for that. All of them pass over an integrated GPU if there is another.
    public func isIntegrated(inLog log: String) -> Bool {
        let start = "ggml_vulkan: \(self.name.dropFirst("Vulkan".count)) = \(self.description)"
        return log.split(whereSeparator: \.isNewline).contains { $0.contains(start) && $0.contains("| uma: 1") }
            || log.contains("using device ") && !log.contains("using device \(self.name) ")
    }
}

extension EngineDevice {
    /// `  NAME: DESCRIPTION (TOTAL MiB, FREE MiB free)`. The description may contain colons and parentheses.
    private init?(line: Substring) {
        guard let colon = line.firstIndex(of: ":"), let parenthesis = line.lastIndex(of: "("), colon < parenthesis
        else { return nil }
        let name = line[..<colon].drop(while: \.isWhitespace)
        let words = line[parenthesis...].dropFirst().split(separator: " ")
        guard name.first?.isLetter == true, name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber) }),
            words.count == 5, words[1] == "MiB,", words[3] == "MiB", words[4] == "free)",
            let total = UInt32(words[0]), let free = UInt64(words[2])
        else { return nil }
        let description = line[colon..<parenthesis].dropFirst().split(separator: " ").joined(separator: " ")
        // llama.cpp subtracts unsigned numbers, so a device that is over its budget seems to have exabytes free.
        let freeMebibytes = free > UInt64(UInt32.max) ? 0 : min(Int(free), Int(total))
        self.init(name: String(name), description: description, total: Int(total) << 20, free: freeMebibytes << 20)
    }
}

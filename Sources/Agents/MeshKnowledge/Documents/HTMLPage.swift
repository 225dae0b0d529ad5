internal import Glibc
package import MeshAPI
package import MeshWorkers

/// Reads web pages in a process of their own. libgumbo aborts on some malformed pages of a few bytes, and its time and
/// memory grow with the square of a page's depth.
package enum HTMLPage {
    /// The hidden command of that process.
    package static let command = "read-html"

    private static let headBytes = 16 << 10
    private static let cpuSeconds = (base: 5, perMiB: 5)

    /// The visible text of pages in UTF-8, between which are NUL bytes.
    package static func text(of pages: [UInt8], guardian: OrphanGuard?) async throws -> String {
        pages.isEmpty
            ? "" : String(decoding: try await Extractor.html.run(on: pages, guardian: guardian), as: UTF8.self)
    }

    /// The work of that process, which sets its own limits.
    package static func serve(_ pages: [UInt8], memoryBytes: UInt64) -> [UInt8] {
        let seconds = UInt64(self.cpuSeconds.base + self.cpuSeconds.perMiB * (pages.count >> 20))
        for (resource, value) in [(RLIMIT_CORE, 0), (RLIMIT_DATA, memoryBytes), (RLIMIT_CPU, seconds)] {
            var limit = rlimit(rlim_cur: rlim_t(value), rlim_max: rlim_t(value + 1))
            // If the node's own limit is lower, this fails and that one stays. The pointer lasts for the call.
            _ = unsafe setrlimit(Int32(resource.rawValue), &limit)
        }
        // Swift's handlers would take seconds to print a backtrace.
        for number in [SIGABRT, SIGILL, SIGSEGV, SIGTRAP] { signal(number, SIG_DFL) }
        let texts = pages.split(separator: 0).map { HTMLText.of(Array($0)) }
        return Array(texts.filter { !$0.isEmpty }.joined(separator: "\n\n").utf8)
    }

    /// The encoding that a page names in a `meta` element or an XML declaration. Like browsers, this passes over a name
    /// that is unknown, or in whose encoding the element itself cannot be written.
    package static func encoding(of page: [UInt8]) -> TextEncoding? {
        let parts = String(decoding: page.prefix(self.headBytes), as: UTF8.self).lowercased().split(separator: "-->")
        let uncommented = parts.map { part in part[..<(part.firstRange(of: "<!--")?.lowerBound ?? part.endIndex)] }
        for tag in String(uncommented.joined()).split(separator: "<") {
            let words = tag.prefix { $0 != ">" }.split { $0.isWhitespace || "=\"';/".contains($0) }
            let isMeta = words.first == "meta" && (words.contains("content-type") || !words.contains("content"))
            guard isMeta || words.first == "?xml",
                let label = words.drop(while: { $0 != (isMeta ? "charset" : "encoding") }).dropFirst().first,
                let encoding = try? TextEncoding(named: String(label)),
                encoding.encode(Array("<meta".utf8)) == Array("<meta".utf8)
            else { continue }
            return encoding
        }
        return nil
    }
}

package import FoundationEssentials
package import MeshAPI
package import MeshCore
package import MeshRuns
package import MeshStore

/// The inputs of a batch: one blob with the rows as JSON, and then their offsets. A stored format, like `JournalEntry`.
package struct BatchRows: Codable, Sendable {
    /// The most steps of each state that a batch's view shows. The list of runs has all rows.
    static let shownStepsMax = 1_000

    package struct Row: Codable, Sendable {
        package var input: JSONValue
        /// The name of the file that the row stands for.
        package var file: String?
        package var files: [ChatFile]
        package var contents: [Data]

        package init(_ start: RunStart, file: String?) {
            self.input = start.input
            self.file = file
            self.files = start.files
            self.contents = start.files.map { Data($0.bytes ?? []) }
        }

        private enum CodingKeys: String, CodingKey { case input, file, files, contents }
    }

    package static let countMax = 100_000
    package static let bytesMax = 2 << 30
    package static let tooLarge = MeshError(
        .tooLarge, "a batch has at most \(countMax) rows and \(bytesMax >> 30) GiB", hint: "split it")

    package var count: Int
    package var blob: Blob
    package var offsetsStart: Int
    package var fingerprint: String

    package init(count: Int, blob: Blob, offsetsStart: Int, fingerprint: String) {
        self.count = count
        self.blob = blob
        self.offsetsStart = offsetsStart
        self.fingerprint = fingerprint
    }

    private enum CodingKeys: String, CodingKey { case count, blob, offsetsStart, fingerprint }

    package var attachments: Attachments {
        var attachments = Attachments(blob: self.blob, files: [])
        attachments.rows = self
        return attachments
    }
}

internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshModels
internal import MeshPlacement
internal import MeshSupport
package import MeshWorkers
internal import Synchronization

/// A program that reads a document on its standard input, and prints its content.
public struct Extractor: Sendable {
    package static let pdf = Extractor(name: "pdftotext", format: "PDF", installer: "apt-get install poppler-utils") {
        _ in
        ["pdftotext", "-enc", "UTF-8", "-", "-"]
    }
    static let pdfImages = Extractor(name: "pdfimages", format: "PDF", installer: pdf.installer) { _ in
        ["pdfimages", "-list", "-"]
    }
    package static let office = Extractor(
        name: "anydoc", format: "DOCX, XLSX, PPTX, ODT, EPUB and RTF",
        installer: "python3 -m pip install --target /usr/local/lib/meshnode firecrawl-anydoc==0.2.5"
    ) { _ in ["python3", "-c", String(decoding: PackageResources.read_document_py, as: UTF8.self)] }
    package static let mail = Extractor(
        name: "python3", format: "mail", installer: "apt-get install python3", command: office.command)
    /// For nodes without anydoc. HTML keeps the cells of a row together, and `--standalone` keeps the title.
    static let pandoc = Extractor(name: "pandoc", format: "DOCX", installer: "apt-get install pandoc") {
        [
            "pandoc", "+RTS", "-M\($0 / 4 * 3)", "-RTS", "--from=docx", "--to=html", "--standalone", "--wrap=none",
            "--quiet",
        ]
    }
    /// The node's own program.
    static let html = Extractor(name: "libgumbo", format: "HTML", installer: "apt-get install libgumbo1") {
        ["/proc/self/exe", HTMLPage.command, "\($0)"]
    }
    public static let all = [pdf, office, mail]
    /// Begins the message of an error, by which the command line knows that it may skip the file.
    public static let missing = "an extractor is missing"

    private static let timeout = Duration.seconds(600)
    private static let freeBytes = Atomic<UInt64>(.max)
    private static let slotCount: UInt64 = freeBytes.load(ordering: .relaxed) < 8 << 30 ? 2 : 4
    private static let slots = ProgramSlots(count: Int(slotCount))
    /// An ordinary web page does not wait for long documents. A larger one does, since it may need a slot's memory.
    private static let pageSlots = ProgramSlots(count: Int(slotCount))
    private static let pageBytesMax = 2 << 20
    /// How Python, Rust, C++, poppler, Haskell and Swift report a refused allocation.
    private static let memoryErrors = [
        "memoryerror", "memory allocation", "bad_alloc", "out of memory", "heap exhausted", "unable to commit",
        "failed to allocate",
    ]

    public let name: String
    public let format: String
    let installer: String
    /// For a limit of memory in bytes.
    package let command: @Sendable (UInt64) -> [String]

    package var isInstalled: Bool { ActorDefinition.Exec(command: self.command(0)).isInstalled }
    public var installation: String { "install it on every node: \(self.installer)" }

    /// The extractors that run at once and the node get equal shares of this memory.
    public static func note(freeBytes: UInt64) { self.freeBytes.store(freeBytes, ordering: .relaxed) }

    /// Only Python can tell whether it has a library. This takes no slot, so that it does not wait for documents.
    /// Nil if Python is too slow to tell.
    public func isUsable() async -> Bool? {
        guard self.name == Self.office.name else { return self.isInstalled }
        let outcome = try? await withTimeout(.seconds(10), throwing: AgentError.notADocument) {
            await self.start(["rtf"], on: Array("{\\rtf1 a}".utf8), memory: 1 << 30, guardian: nil)
        }
        return outcome.map { if case .succeeded = $0 { true } else { false } }
    }

    package func run(_ options: [String] = [], on bytes: [UInt8], guardian: OrphanGuard?) async throws -> [UInt8] {
        guard !bytes.isEmpty else { throw AgentError(.invalidInput, "it is empty") }
        let slow = AgentError(.tooLarge, "\(self.name) did not read it within \(Self.timeout)", hint: "split it")
        let slots = self.name == Self.html.name && bytes.count <= Self.pageBytesMax ? Self.pageSlots : Self.slots
        let (outcome, memory) = try await withTimeout(Self.timeout, throwing: slow) {
            try await slots.acquire()
            let memory = min(max(Self.freeBytes.load(ordering: .relaxed) / (Self.slotCount + 1), 64 << 20), 4 << 30)
            let outcome = await self.start(options, on: bytes, memory: memory, guardian: guardian)
            await slots.release()
            return (outcome, memory)
        }
        try Task.checkCancellation()
        switch outcome {
        case .succeeded(let output):
            guard output.count <= DocumentFormat.bytesMax else { throw AgentError.documentTooLarge }
            return output
        case .failed("exited with status 127", _):
            throw AgentError(
                .libraryMissing, "\(Self.missing): reading \(self.format) needs \(self.name)", hint: self.installation)
        case .failed("was killed by signal 24", _):
            throw AgentError(
                .tooLarge, "\(self.name) needs too much CPU time for it",
                hint: "split it, or nest its elements less deeply")
        case .failed(let status, let lastOutput):
            let said = String(decoding: lastOutput, as: UTF8.self).lowercased()
            guard status != "was killed by signal 9", !Self.memoryErrors.contains(where: { said.contains($0) }) else {
                throw AgentError(
                    .tooLarge, "\(self.name) cannot read it with \(memory >> 20) MiB of memory",
                    hint: "split it, or give the node more memory")
            }
            let last = lastOutput.split(separator: 0x0A).last.map { excerpt(of: $0, hiding: nil) }
            throw AgentError(
                .invalidInput, "\(self.name) cannot read it: \(last ?? status)",
                hint: self.name == Self.html.name
                    ? "open it in a browser, and save it as text"
                    : "check that it opens without a password, and save it again")
        case .notStarted(let reason): throw AgentError(.libraryMissing, "\(self.name) did not start: \(reason)")
        }
    }

    private func start(_ options: [String], on bytes: [UInt8], memory: UInt64, guardian: OrphanGuard?) async
        -> ProgramRun.Outcome
    {
        // The document comes from a user.
        let inherited = Label(Inheritance.variable, Inheritance.standard.excluding(Secrets.variables).text)
        // If the node's own limit is lower, `ulimit` fails and that one stays.
        let shell = ["/bin/sh", "-c", "ulimit -c 0; ulimit -S -d \(memory >> 10) 2>&-; exec \"$@\"", "sh"]
        // In the shell, /proc/self/exe would be the shell.
        let command = (self.name == Self.html.name ? [] : shell) + self.command(memory) + options
        return await ProgramRun.run(
            .init(
                command: command, environment: [inherited, Label("RUST_BACKTRACE", "0")]),
            input: bytes,
            outputBytesMax: DocumentFormat.bytesMax + 1, guardian: guardian)
    }
}

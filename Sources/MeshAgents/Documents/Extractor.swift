internal import MeshAPI
internal import MeshCore
internal import MeshModels
internal import MeshSupport
internal import MeshWorkers

/// A program that reads a document on its standard input, and prints its content.
public struct Extractor: Sendable {
    static let pdf = Extractor(
        format: "PDF", package: "poppler-utils", command: ["pdftotext", "-enc", "UTF-8", "-", "-"])
    /// HTML keeps the cells of a row together, where plain text would wrap them. `--standalone` keeps the title.
    static let word = Extractor(
        format: "DOCX", package: "pandoc",
        command: [
            "pandoc", "+RTS", "-M4g", "-RTS", "--from=docx", "--to=html", "--standalone", "--wrap=none", "--quiet",
        ])
    public static let all = [pdf, word]

    private static let timeout = Duration.seconds(600)
    /// Each may take gigabytes of memory.
    private static let slots = ProgramSlots(count: 4)

    public let format: String
    /// Of Debian and Ubuntu.
    let package: String
    let command: [String]

    public var program: String { self.command[0] }
    public var isInstalled: Bool { ActorDefinition.Exec(command: self.command).isInstalled }
    public var installation: String { "install it on every node: apt-get install \(self.package)" }

    func run(on bytes: [UInt8], guardian: OrphanGuard?) async throws -> [UInt8] {
        guard !bytes.isEmpty else { throw AgentError(.invalidInput, "it is empty") }
        let slow = AgentError(.tooLarge, "\(self.program) did not read it within \(Self.timeout)", hint: "split it")
        let outcome = try await withTimeout(Self.timeout, throwing: slow) {
            try await Self.slots.acquire()
            // The document comes from a user.
            let inherited = Label(Inheritance.variable, Inheritance(allBut: Secrets.variables).text)
            let outcome = await ProgramRun.run(
                .init(command: self.command, environment: [inherited]), input: bytes,
                outputBytesMax: DocumentFormat.bytesMax + 1,
                guardian: guardian)
            await Self.slots.release()
            return outcome
        }
        try Task.checkCancellation()
        switch outcome {
        case .succeeded(let output):
            guard output.count <= DocumentFormat.bytesMax else { throw AgentError.documentTooLarge }
            return output
        case .failed(let status, let lastOutput):
            let last = lastOutput.split(separator: 0x0A).last.map { excerpt(of: $0, hiding: nil) }
            throw AgentError(
                .invalidInput, "\(self.program) cannot read it as \(self.format): \(last ?? status)",
                hint: "check that it opens without a password, and save it again")
        case .notStarted(let reason):
            throw AgentError(
                .libraryMissing,
                "reading \(self.format) needs \(self.program)" + (self.isInstalled ? ": \(reason)" : ""),
                hint: self.installation)
        }
    }
}

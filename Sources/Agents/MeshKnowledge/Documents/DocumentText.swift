package import MeshAPI
internal import MeshCore
internal import MeshServices
internal import MeshWorkers

/// The text of a file, and warnings about what it lacks.
package struct DocumentText: Sendable {
    /// The positions of a PDF's words take twenty times the room of its text.
    private static let pagesAtOnce = 100
    private static let stampBytesMax = 300
    private static let scanSquareInchesMin = 30.0
    private static let noRows = "tables may be read column by column"

    package var text: String
    package var warnings: [String] = []

    /// The warnings as lines for a model.
    package var notes: String { self.warnings.map { "\n[\($0)]" }.joined() }

    package static func plain(_ bytes: [UInt8], encoding: TextEncoding? = nil, isWhole: Bool = true) async throws
        -> Self
    {
        try await BlockingWork.run { _ in
            do throws(MeshError) {
                return Self(text: try TextEncoding.decode(bytes, as: encoding, isWhole: isWhole))
            } catch {
                throw AgentError(.invalidInput, error.message, hint: error.hint)
            }
        }
    }

    static func pdf(_ bytes: [UInt8], guardian: OrphanGuard?) async throws -> Self {
        let output = try await Extractor.pdf.run(on: bytes, guardian: guardian)
        guard output.contains(where: { $0 > 0x20 }) else {
            throw AgentError(
                .invalidInput, "it has no text", hint: "if it is a scan, add the text with a tool such as ocrmypdf")
        }
        // A form feed ends each page.
        var pages = try await BlockingWork.run { _ in
            output.filter { $0 != 0 }.dropLast(output.last == 0x0C ? 1 : 0)
                .split(separator: 0x0C, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        }
        var unordered = Set(pages.indices)
        for start in stride(from: 0, to: pages.count, by: self.pagesAtOnce) {
            let options = ["-bbox-layout", "-f", "\(start + 1)", "-l", "\(start + self.pagesAtOnce)"]
            guard let boxes = try? await Extractor.pdf.run(options, on: bytes, guardian: guardian) else { break }
            let ordered = try await BlockingWork.run { _ in
                PDFPage.pages(in: boxes).map { $0.isSupported ? (true, $0.text) : (false, nil) }
            }
            // A form feed within a page has shifted the numbers.
            guard ordered.count == min(self.pagesAtOnce, pages.count - start) else {
                return Self(text: String(decoding: output.filter { $0 != 0 }, as: UTF8.self), warnings: [self.noRows])
            }
            for (index, (isSupported, text)) in zip(start..., ordered) where isSupported {
                pages[index] = text ?? pages[index]
                unordered.remove(index)
            }
        }
        let scans = await self.scans(among: pages, of: bytes, guardian: guardian)
        try Task.checkCancellation()
        let empty = pages.indices.filter { pages[$0].allSatisfy(\.isWhitespace) }
        let warnings = [
            ("left out: pages without text", empty), ("left out: scans or large images", scans),
            (self.noRows, unordered.sorted()),
        ]
        return Self(
            text: pages.joined(separator: "\n") + "\n",
            warnings: warnings.filter { !$1.isEmpty }.map { text, pages in
                "\(text) (page \(pages[0] + 1)" + (pages.count > 1 ? " and \(pages.count - 1) more)" : ")")
            })
    }

    /// The pages with large images and a little text, such as a scanner's stamp or a page number.
    private static func scans(among pages: [String], of bytes: [UInt8], guardian: OrphanGuard?) async -> [Int] {
        let sparse = pages.indices.filter {
            pages[$0].utf8.count <= self.stampBytesMax && !pages[$0].allSatisfy(\.isWhitespace)
        }
        guard !sparse.isEmpty, let list = try? await Extractor.pdfImages.run(on: bytes, guardian: guardian) else {
            return []
        }
        var areas: [Int: Double] = [:]
        for line in list.split(separator: 0x0A) {
            // The columns are page, number, type, width, height, ..., x-ppi, y-ppi, size and ratio.
            let fields = line.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
            guard fields.count > 8, let page = Int(fields[0]), !fields[2].hasSuffix("mask") else { continue }
            let size: [Double] = [3, 4, fields.count - 4, fields.count - 3].map { Double(fields[$0]) ?? 0 }
            areas[page - 1, default: 0] += size[0] * size[1] / (size[2] * size[3])
        }
        return sparse.filter { areas[$0, default: 0] >= self.scanSquareInchesMin }
    }

    static func word(_ bytes: [UInt8], guardian: OrphanGuard?) async throws -> Self {
        do { return try await self.read(bytes, as: "docx", by: .office, guardian: guardian) } catch let error
            as AgentError where !error.has(.tooLarge) && Extractor.pandoc.isInstalled
        {
            let page = try await Extractor.pandoc.run(on: bytes, guardian: guardian)
            let body = page.firstRange(of: "<body>".utf8)?.lowerBound ?? 0
            let warning =
                "pandoc has read it, and may have left out text boxes, the numbers of headings and subclauses, "
                + "page headers, comments and images; \(error.message); \(error.hint)"
            return Self(
                text: try await HTMLPage.text(of: Array(page[body...]), guardian: guardian), warnings: [warning])
        }
    }

    /// Runs `read_document.py`.
    static func read(_ bytes: [UInt8], as kind: String, by extractor: Extractor, guardian: OrphanGuard?) async throws
        -> Self
    {
        let output = try await extractor.run([kind], on: bytes, guardian: guardian)
        let omitted = output.prefix { $0 != 0 }
        return Self(
            text: try await HTMLPage.text(of: Array(output[omitted.endIndex...]), guardian: guardian),
            warnings: omitted.isEmpty ? [] : ["left out: " + String(decoding: omitted, as: UTF8.self)])
    }
}

extension String {
    /// With a line feed in place of each CR LF and CR.
    package var withLineFeeds: String {
        guard self.utf8.contains(0x0D) else { return self }
        var bytes = [UInt8]()
        var previous = UInt8(0)
        for byte in self.utf8 {
            if byte != 0x0A || previous != 0x0D { bytes.append(byte == 0x0D ? 0x0A : byte) }
            previous = byte
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

package import MeshAPI
package import MeshCore
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshRuns

/// The inputs of a batch in a file of CSV, JSON Lines, JSON, YAML or plain lines.
package struct InputFile {
    package typealias Mistake = RowFile.Mistake

    package private(set) var rows: [(line: Int?, input: JSONValue)] = []
    package private(set) var mistakes: [Mistake] = []
    /// Which lines do not run, where that is not obvious.
    package private(set) var notes: [String] = []

    /// - Parameter schema: the agent's input schema, which gives cells their types.
    package init(_ bytes: [UInt8], name: String, schema: JSONValue, encoding: TextEncoding? = nil) throws(Mistake) {
        let file = try RowFile(bytes, name: name, encoding: encoding)
        let types = SchemaForms(of: schema, in: schema).types
        let isTextFile = name.lowercased().hasSuffix(".txt")
        let takesNoObject = !types.isEmpty && !types.contains("object")
        // Excel saves a sheet with tabs as .txt.
        let isList =
            file.namedFormat == nil && !file.beginsLikeJSON && file.lines.first?.text.contains("\t") != true
            && (isTextFile
                ? takesNoObject || types.isEmpty || types.contains("string") : takesNoObject && file.format == .sheet)
        guard isList || !file.lines.isEmpty else { return }
        switch isList ? .sheet : file.format {
        case .yaml: try self.read(yaml: file)
        case .json, .jsonLines:
            if file.format == .json || schema["type"] == "object", let whole = file.wholeJSON {
                self.rows = (whole.array ?? [whole]).map { (nil, $0) }
                return
            }
            for result in file.jsonLines(hint: "write one input on each line") {
                switch result {
                case .success(let row): self.rows.append((row.line, row.json))
                case .failure(let mistake): self.mistakes.append(mistake)
                }
            }
        case .sheet:
            let sheet = try isList ? InputSheet(list: file.text, types: types) : InputSheet(file.saved, schema: schema)
            self.notes = sheet.notes
            // With one column, no tab shows whether such a quote was meant to open a cell.
            let long = sheet.rows.first {
                $0.cells.count == 1 && $0.written.dropLast().contains { $0 == 0x0A || $0 == 0x0D }
            }
            if name.lowercased().hasSuffix(".tsv") { _ = try RowFile.checked(([], long?.line)) }
            for row in sheet.rows {
                do { self.rows.append((row.line, try sheet.input(of: row))) } catch { self.mistakes.append(error) }
            }
        }
    }

    /// The input that a file of a directory gives. Nil if it is not text.
    package static func input(ofFile bytes: [UInt8], name: String, schema: JSONValue, encoding: TextEncoding?)
        throws(MeshError) -> JSONValue?
    {
        guard MediaType.of(name: name, bytes: bytes).hasPrefix("text/") else { return nil }
        let named = encoding ?? (DocumentFormat(name: name) == .html ? HTMLPage.encoding(of: bytes) : nil)
        let text = try TextEncoding.decode(bytes, as: named)
        let types = SchemaForms(of: schema, in: schema).types
        let isJSON = types.isEmpty ? name.lowercased().hasSuffix(".json") : !types.contains("string")
        return (isJSON ? try? JSON.decode(JSONValue.self, from: text.utf8) : nil) ?? .string(text)
    }

    /// Each document is an input, or a list of them. A file beyond the parser's bounds is read item by item.
    private mutating func read(yaml file: RowFile) throws(Mistake) {
        let text = file.text
        var pieces = [(offset: 0, text: text)]
        if (try? DocumentParser.parse(Array(text.utf8))) == nil {
            let marker = file.lines.first { $0.text != "---" }?.text.first == "-" ? "-" : "---"
            pieces = [(0, "")]
            for (offset, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
                if line.hasPrefix(marker) { pieces.append((offset, "")) }
                pieces[pieces.count - 1].text += line + "\n"
            }
        }
        for (offset, piece) in pieces {
            do throws(DocumentError) {
                for part in try DocumentParser.parse(Array(piece.utf8)) {
                    let items = if case .sequence(let items) = part.document.content { items } else { [part.document] }
                    for item in items { self.rows.append((offset + item.place.line, try item.decode(JSONValue.self))) }
                }
            } catch { throw Mistake(line: offset + (error.place?.line ?? 1), message: error.message, hint: error.hint) }
        }
    }
}

package import MeshAPI
internal import MeshDocuments
package import MeshKnowledge
internal import MeshRuns

/// The inputs of a batch in a file of CSV, JSON Lines, JSON or YAML.
package struct InputFile {
    package typealias Mistake = RowFile.Mistake

    package private(set) var rows: [(line: Int?, input: JSONValue)] = []
    package private(set) var mistakes: [Mistake] = []
    /// The line of a header that has other text above it.
    package private(set) var lateHeader: Int?
    /// Its encoding was guessed.
    package let isGuessed: Bool

    /// - Parameter schema: the agent's input schema, which gives cells their types.
    package init(_ bytes: [UInt8], name: String, schema: JSONValue, encoding: NamedEncoding? = nil) throws(Mistake) {
        let file = try RowFile(bytes, name: name, encoding: encoding)
        self.isGuessed = file.isGuessed
        guard !file.lines.isEmpty else { return }
        switch file.format {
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
            let sheet = try InputSheet(file.text, schema: schema)
            self.lateHeader = sheet.lateHeader
            for row in sheet.rows {
                do { self.rows.append((row.line, try sheet.input(of: row))) } catch { self.mistakes.append(error) }
            }
        }
    }

    /// The input that a file of a directory gives. Nil if it is not text.
    package static func input(ofFile bytes: [UInt8], name: String, schema: JSONValue, encoding: NamedEncoding?)
        -> (input: JSONValue, isGuessed: Bool)?
    {
        guard (MediaType.of(signature: bytes) ?? MediaType.of(name: name) ?? "text/").hasPrefix("text/"),
            let (text, isGuessed) = try? PlainText.decode(bytes, named: encoding)
        else { return nil }
        let types = SchemaForms(of: schema, in: schema).types
        let isJSON = types.isEmpty ? name.lowercased().hasSuffix(".json") : !types.contains("string")
        return ((isJSON ? try? JSON.decode(JSONValue.self, from: text.utf8) : nil) ?? .string(text), isGuessed)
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

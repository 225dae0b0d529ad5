package import MeshAPI
internal import MeshDocuments
internal import MeshRuns
internal import MeshServices

/// The cases of a file in JSON Lines, JSON, YAML or CSV, each checked, and each with a name of its own.
package struct CaseFile: Sendable {
    package typealias Mistake = RowFile.Mistake

    package struct Case: Sendable {
        package var name: String
        package var line: Int
        package var json: JSONValue
    }

    /// All that is wrong with a file, in the order of its lines.
    package struct Mistakes: Error {
        package var all: [Mistake]
    }

    /// A case as it is written. `document` knows the lines of its parts.
    struct Written {
        var line: Int
        var json: JSONValue
        var document: Document?
    }

    package static let bytesMax = 32 << 20
    private static let casesMax = 10_000
    private static let mistakesMax = 20
    private static let example = #"write one such as {"input": "Hello", "expect": {"contains": "Hi"}}"#

    package private(set) var cases: [Case] = []

    /// - Parameter name: its extension helps to tell the format.
    package init(_ bytes: [UInt8], name: String, encoding: TextEncoding? = nil) throws(Mistakes) {
        let entries: [Result<Written, Mistake>]
        do { entries = try Self.entries(in: RowFile(bytes, name: name, encoding: encoding)) } catch {
            throw Mistakes(all: [error])
        }
        guard 1...Self.casesMax ~= entries.count else {
            let mistake =
                entries.isEmpty
                ? Mistake(message: "the file has no cases", hint: Self.example)
                : Mistake(message: "the file has more than \(Self.casesMax) cases", hint: "split it")
            throw Mistakes(all: [mistake])
        }
        var mistakes = [Mistake]()
        var names = Set<String>()
        for entry in entries where mistakes.count < Self.mistakesMax {
            do {
                let written = try entry.get()
                try written.check()
                // Reports tell cases apart by their names.
                let stem = written.title
                let name = names.contains(stem) ? "\(stem) (case \(self.cases.count + 1))" : stem
                names.insert(name)
                var fields = written.json.object ?? [:]
                fields["name"] = .string(name)
                self.cases.append(Case(name: name, line: written.line, json: .object(fields)))
            } catch { mistakes.append(error) }
        }
        guard mistakes.isEmpty else { throw Mistakes(all: mistakes) }
    }

    private static func entries(in file: RowFile) throws(Mistake) -> [Result<Written, Mistake>] {
        guard let first = file.lines.first else { return [] }
        guard !file.begins(with: ["```"]) else { throw .fence(at: first.number) }
        if file.beginsLikeJSON, let entries = Self.entries(inJSON: file) { return entries }
        // YAML also reads JSON that is written loosely, and tells the line of a mistake in it.
        let fields = ["cases:"] + EvaluationCase.fields.map { $0 + ":" }
        let isYAML = file.format == .yaml || file.beginsLikeJSON || first.text == "-" || file.begins(with: fields)
        if isYAML, file.namedFormat != .sheet { return try Self.entries(inYAML: file.text) }
        guard file.format == .sheet else {
            throw Mistake(line: first.number, message: "this is not a JSON object", hint: Self.example)
        }
        return try CaseSheet(file.saved).entries
    }

    /// Nil if the file is neither one value nor JSON Lines.
    private static func entries(inJSON file: RowFile) -> [Result<Written, Mistake>]? {
        let lines = file.jsonLines(hint: "write each case as one JSON object on one line, with double quotes")
        let first: JSONValue? = try? lines[0].get().json
        if lines.count > 1 || first?["input"] == nil, let whole = file.wholeJSON {
            // A file beyond the parser's bounds is read without its lines.
            if let entries = try? Self.entries(inYAML: file.text) { return entries }
            return (whole["cases"]?.array ?? whole.array ?? [whole]).map { .success(Written(line: 1, json: $0)) }
        }
        guard file.begins(with: ["{"]), file.lines[0].text != "{", file.format != .yaml || first != nil else {
            return nil
        }
        return lines.map { line in line.map { Written(line: $0.line, json: $0.json) } }
    }

    /// Each document is a case, a list of cases, or has that list under `cases`.
    private static func entries(inYAML text: String) throws(Mistake) -> [Result<Written, Mistake>] {
        let parts: [DocumentParser.Part]
        do { parts = try DocumentParser.parse(Array(text.utf8)) } catch { throw Mistake(error) }
        let documents = parts.flatMap { part -> [Document] in
            var list = part.document
            if case .mapping(let fields) = list.content, fields.map(\.key) == ["cases"] { list = fields[0].value }
            if case .null = list.content { return [] }
            if case .sequence(let elements) = list.content { return elements }
            return [list]
        }
        return documents.map { document in
            do throws(DocumentError) {
                let json = try document.decode(JSONValue.self)
                var fields = json.object
                // `contains: 007` means those three characters.
                if let expect = document["expect"]?.value, var expected = json["expect"]?.object {
                    for key in ["contains", "matches"] { expected[key] = expect[key]?.value.texts ?? expected[key] }
                    fields?["expect"] = .object(expected)
                }
                return .success(
                    Written(line: document.place.line, json: fields.map { .object($0) } ?? json, document: document))
            } catch { return .failure(Mistake(error)) }
        }
    }
}

extension CaseFile.Written {
    fileprivate var title: String {
        let given = self.json["name"].flatMap { $0 == .null || $0 == "" ? nil : $0.text }
        let start = (self.json["input"]?.text ?? "").prefix(200).split(whereSeparator: \.isWhitespace).joined(
            separator: " ")
        return given ?? (start.isEmpty ? "line \(self.line)" : start.count > 60 ? start.prefix(57) + "..." : start)
    }

    fileprivate func check() throws(CaseFile.Mistake) {
        do { _ = try (EvaluationCase(new: self.json), ChatFile.all(inCase: self.json)) } catch {
            var line = self.line
            var document = self.document
            for key in error.path {
                guard let part = document?[key] else { break }
                line = part.line
                document = part.value
            }
            throw CaseFile.Mistake(line: line, message: error.message, hint: error.hint)
        }
    }
}

extension RowFile.Mistake {
    fileprivate init(_ error: DocumentError) {
        self.init(line: error.place?.line, message: error.message, hint: error.hint)
    }
}

extension Document {
    /// A field, or an element by its index.
    fileprivate subscript(key: String) -> (line: Int, value: Document)? {
        switch self.content {
        case .mapping(let fields): fields.first { $0.key == key }.map { ($0.place.line, $0.value) }
        case .sequence(let elements): Int(key).flatMap { elements.dropFirst($0).first }.map { ($0.place.line, $0) }
        case .null, .scalar: nil
        }
    }

    /// A scalar or a list of scalars, as they are written.
    fileprivate var texts: JSONValue? {
        if case .scalar(let text) = self.content { return .string(text) }
        guard case .sequence(let elements) = self.content else { return nil }
        let texts = elements.compactMap(\.texts)
        return texts.count == elements.count ? .array(texts) : nil
    }
}

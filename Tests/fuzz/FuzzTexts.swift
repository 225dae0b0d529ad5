import MeshAPI
import MeshAgents
import MeshKnowledge
import MeshWorkspaces

@testable import MeshModels

/// Files that people save, and the texts in which the node looks for credentials, variables and stop sequences.
///
/// libgumbo is left out: it aborts on some pages, so the node runs it in a process of its own.
@Sendable func fuzzTexts(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    switch input.byte() % 8 {
    case 0, 1: savedText(input.lines(2))
    case 2: sheet(String(decoding: input.rest(), as: UTF8.self))
    case 3, 4: rowFile(input.lines(3))
    case 5: credentials(input.texts(2))
    case 6: search(input.texts(2))
    default: _ = HTMLPage.encoding(of: input.rest())
    }
}

/// A media type, and a file.
private func savedText(_ lines: [[UInt8]]) {
    let (encoding, bytes) = (TextEncoding(ofMediaType: String(decoding: lines[0], as: UTF8.self)), lines[1])
    let whole = try? TextEncoding.decode(bytes, as: encoding)
    let start = try? TextEncoding.decode(bytes, as: encoding, isWhole: false)
    require(whole == nil || start == whole, "a whole file has another text as the start of one")
    guard let format = TextFormat(ofFileStartingWith: bytes, named: encoding) else { return }
    _ = TextFile(bytes, in: format, isWhole: false).text
    let file = TextFile(bytes, in: format)
    require(encoding != nil || whole == nil || file.bytes == bytes, "a file changes when it is saved")
    let count = file.utf8(keepingLineEnds: false).count
    _ = file.replacing([count / 3..<count / 2], with: Array("é\n".utf8), keepingLineEnds: false)
    _ = file.rewritten(as: "a\n" + file.text)
}

private func sheet(_ text: String) {
    let reader = CSVReader(text)
    for delimiter in reader.delimiters {
        let rows = reader.rows(delimiter: delimiter).rows
        require(zip(rows, rows.dropFirst()).allSatisfy { $0.line < $1.line }, "two rows begin on one line")
        _ = reader.rows(delimiter: delimiter, bytesMax: text.utf8.count / 2, cellsOf: 1)
    }
    // The parts of the text as quoted cells must come back as they are.
    let cells = ["a"] + text.parts(separatedBy: "|")
    let line = cells.map { "\"" + $0.replacing(exactly: "\"", with: "\"\"") + "\"" }.joined(separator: ",")
    require(CSVReader(line).rows(delimiter: UInt8(ascii: ",")).rows.map(\.cells) == [cells], "\(line) has other cells")
}

/// A file's name, the schema of its rows, and the file, as the inputs of a batch and as the cases of an evaluation.
private func rowFile(_ lines: [[UInt8]]) {
    let name = String(decoding: lines[0], as: UTF8.self)
    let schema = (try? JSON.decode(JSONValue.self, from: lines[1])) ?? [:]
    _ = try? InputFile(lines[2], name: name, schema: schema)
    _ = try? InputFile.input(ofFile: lines[2], name: name, schema: schema, encoding: nil)
    _ = try? CaseFile(lines[2], name: name)
}

/// A name and its value. An empty credential would be found everywhere.
private func credentials(_ lines: [String]) {
    let (name, value) = (lines[0], lines[1])
    let found = Credentials.found(inHeader: value, named: name) + Credentials.found(inURL: value, hasNames: true)
    require(!found.contains(""), "an empty text is a credential")
    _ = Inheritance(text: value).includes(name)
    let expanded = VariableExpansion(value, secrets: ["a": name]).text
    require(value.includes("${") || expanded == value, "a text without variables has changed")
}

/// What is searched for, and a text. An answer stops at the same place however it is streamed.
private func search(_ lines: [String]) {
    let (wanted, text) = (lines[0], lines[1])
    guard !wanted.isEmpty else { return }
    let parts = text.parts(separatedBy: wanted)
    require(parts.joined(separator: wanted).utf8.elementsEqual(text.utf8), "the parts make another text")
    require(!parts.contains { $0.utf8.firstRange(of: wanted.utf8) != nil }, "a part has the separator")
    guard var stop = try? StopSequences(.string(wanted)) else { return }
    let sent = text.unicodeScalars.map { stop.take(String($0), isLast: false) }.joined() + stop.take("", isLast: true)
    require(sent.utf8.elementsEqual(parts[0].utf8), "an answer stops at another place")
}

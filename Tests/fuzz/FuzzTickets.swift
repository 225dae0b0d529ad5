import Glibc
import MeshAPI

@testable import MeshChannels

/// What people write on a ticket, what a model answers there, and a forge's JSON and logs.
@Sendable func fuzzTickets(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    let kind = input.byte() % 8
    let rest = input.rest()
    let text = String(decoding: rest, as: UTF8.self)
    guard !text.unicodeScalars.contains(secret) else { return }
    switch kind {
    case 0, 1: commentAnywhere(in: text)
    case 2, 3: commentAfterBlocks(text)
    case 4: quieted(text)
    case 5: command(text)
    case 6: forgeAnswer(rest)
    // A long text takes as much time as hundreds of short ones.
    default: if bytes.reduce(0, &+) == 0 { repeated(rest) } else { jobLog(text) }
    }
}

private let secret: Unicode.Scalar = "☃"

/// Without code and escapes, no markup around a comment makes its text visible.
private func commentAnywhere(in text: String) {
    let parts = text.unicodeScalars.split(separator: "%", maxSplits: 2, omittingEmptySubsequences: false).map(
        String.init)
    guard parts.count == 3 else { return }
    let markdown = "\(parts[0])<!--\(parts[1]) \(secret) -->\(parts[2])"
    let visible = VisibleText.of(markdown)
    require(visible.utf8.count <= 3 * markdown.utf8.count + 100, "the text has grown")
    require(!visible.unicodeScalars.contains { $0.isASCII && VisibleText.hides($0) }, "a control character has passed")
    let mayHaveCode = ["`", "~~~", "\\", "\t", "    "].contains { ArraySlice(markdown.utf8).has($0.utf8) }
    guard !mayHaveCode, !parts[1].utf8.contains(UInt8(ascii: ">")) else { return }
    require(!visible.unicodeScalars.contains(secret), "a comment is visible in \(visible.debugDescription)")
}

private func commentAfterBlocks(_ text: String) {
    let markdown = "\(text)\n\n<!-- \(secret) -->"
    let visible = VisibleText.of(markdown)
    let prose = linesOutsideCode(markdown)
    // `linesOutsideCode` knows no lists, quotations or HTML.
    guard prose.dropLast().allSatisfy({ !" \t>*+-<:0123456789".utf8.contains($0.first ?? 0) }),
        prose.last?.has(String(secret).utf8) == true
    else { return }
    require(!visible.unicodeScalars.contains(secret), "a comment is visible in \(visible.debugDescription)")
}

private func quieted(_ text: String) {
    let quiet = QuietText(participants: ["ann"]).of(text)
    func plain(_ text: String) -> [Unicode.Scalar] {
        text.unicodeScalars.filter { !"\u{200B}\r\n".unicodeScalars.contains($0) }
    }
    require(plain(quiet).starts(with: plain(text)), "the text has changed")
    requireQuiet(quiet)
    requireQuiet(QuietText.clipped(quiet, to: 20))
    require(linesOutsideCode(QuietText.verbatim(text)).isEmpty, "a text has left its block")
    requireQuiet(CommentText.prompt("Approve the call of " + text))
}

private func requireQuiet(_ markdown: String) {
    func isWord(_ byte: UInt8?) -> Bool { byte.map { $0 < 0x80 && isalnum(CInt($0)) != 0 } ?? false }
    for line in linesOutsideCode(markdown) {
        require(!["![", "<!", "</", "<img", "&#"].contains { line.has($0.utf8) }, "\(markdown) has live markup")
        for sign in line.indices where line[sign] == UInt8(ascii: "@") && !isWord(line[..<sign].last) {
            let login = String(decoding: line[(sign + 1)...].prefix(while: isWord), as: UTF8.self)
            require(["", "ann"].contains(login.lowercased()), "\(markdown) mentions \(login)")
        }
    }
}

/// CommonMark's rule for fences that are in no other block, written without `CodeFence`.
private func linesOutsideCode(_ markdown: String) -> [ArraySlice<UInt8>] {
    var open: ArraySlice<UInt8>?
    return Array(markdown.utf8).split(omittingEmptySubsequences: false, whereSeparator: "\r\n".utf8.contains).filter {
        line in
        let text = line.dropFirst(line.prefix(3).prefix { $0 == 0x20 }.count)
        let marks = text.prefix { $0 == text.first && "`~".utf8.contains($0) }
        let info = text.dropFirst(marks.count)
        if let opening = open {
            if marks.starts(with: opening), info.allSatisfy(" \t".utf8.contains) { open = nil }
            return false
        }
        // An indented fence may be in a list, which ends its block early.
        guard marks.count >= 3, text.count == line.count, marks.first != 0x60 || !info.contains(0x60) else {
            return true
        }
        open = marks
        return false
    }
}

private func command(_ text: String) {
    require(!VisibleText.ofTitle(text).contains(where: \.isNewline), "a title has several lines")
    func command(in body: String) -> TicketAnswers.Command? {
        TicketAnswers.Command(TicketEvent(.comment, ["body": .string(body)], at: 1))
    }
    require(command(in: PostedComment(place: 1, mark: "a").firstLine + "\n" + text) == nil, "the channel obeys itself")
    guard let found = command(in: text) else { return }
    let again = command(in: "/\(found.verb) \(found.code)")
    require(again?.verb == found.verb && again?.code == found.code, "a command came back as another")
}

private func forgeAnswer(_ bytes: [UInt8]) {
    guard let json = try? JSON.decode(JSONValue.self, from: bytes) else { return }
    let events = [TicketEvent(inTimeline: json, at: 1, label: "agent"), TicketEvent(review: json, at: 1)]
    _ = events.compactMap(\.self).map(\.isMessage)
    _ = ForgeClient.ticket(ofPull: json)
    var issue = Issue(json)
    issue.author = "eve"
    let input = TicketInput(ticket: "a/b#1", issue: issue, isByMember: false, messages: [], number: 1, othersCount: 0)
    let lines = input.text.split(whereSeparator: \.isNewline).dropFirst(2)
    require(lines.allSatisfy { $0.utf8.starts(with: "> ".utf8) }, "an outsider's text has left its quotation")
}

private func jobLog(_ log: String) {
    let stepEnds: [Int?] = [nil, 1_767_537_134]
    for stepEnd in stepEnds {
        let excerpt = JobLog.excerpt(of: log, stepEnd: stepEnd)
        require(excerpt.utf8.count <= 8_000, "an excerpt has \(excerpt.utf8.count) bytes")
        require(!excerpt.utf8.contains(0x1B), "a terminal's escape has passed")
    }
}

/// Repeats each part, so that the text is as long as a forge's may be.
private func repeated(_ bytes: [UInt8]) {
    let parts = bytes.split(separator: UInt8(ascii: "%"), maxSplits: 3)
    let long = parts.flatMap { repeatElement($0, count: 100_000 / parts.count / $0.count).joined() }
    let text = String(decoding: long, as: UTF8.self)
    let start = clock()
    _ = VisibleText.of(text)
    require(QuietText(participants: []).of(text).unicodeScalars.count < 65_000, "the answer is too long for a comment")
    require(clock() - start < 5_000_000, "the text takes more than 5 seconds of CPU time")
}

import MeshSupport
import Testing

@Suite("Server-sent events")
struct EventParserTests {
    /// A stream, and its events as `KIND|ID|DATA`.
    private static let streams: [(String, [String])] = [
        (": connected\n\nid: 7-1\nevent: user\ndata: {\"a\":1}\n\n: keep-alive\n\n", [#"user|7-1|{"a":1}"#]),
        ("data: YHOO\ndata: +2\ndata: 10\n\n", ["message||YHOO\n+2\n10"]),
        ("data: a\nid: 1\n\ndata:b\n\ndata:  c\nid\n\n", ["message|1|a", "message|1|b", "message|| c"]),
        ("data\n\ndata\ndata\n\ndata:", ["message||", "message||\n"]),
        ("data:a\r\rdata:b\r\ndata:c\r\n\r\ndata:d\n\r", ["message||a", "message||b\nc", "message||d"]),
        ("\u{FEFF}data: é:\n\n\u{FEFF}data: b\n\n", ["message||é:"]),
        ("event: lost\n\nid: 1\nid: 2\0\nretry: 5\nData: x\ndata : x\ndata: a\n\n", ["message|1|a"]),
        ("data: unfinished\n", []),
    ]

    @Test("events follow the specification, however the bytes are cut", arguments: streams, [1, 2, 3, 7, 1_000])
    func cuts(stream: (text: String, events: [String]), size: Int) throws {
        var parser = EventParser(bytesMax: 100)
        var (rest, events) = (Array(stream.text.utf8)[...], [EventParser.Event]())
        while !rest.isEmpty {
            events += try parser.feed(rest.prefix(size)) + parser.feed([])
            rest = rest.dropFirst(size)
        }
        #expect(events.map { "\($0.kind)|\($0.id)|\(String(decoding: $0.data, as: UTF8.self))" } == stream.events)
    }

    @Test("the position survives a reconnect, and moves only with a finished block")
    func position() throws {
        var parser = EventParser(bytesMax: 100, position: "1")
        #expect(try parser.feed("data: a\n\nid: 2\n".utf8).map(\.id) == ["1"])
        #expect(parser.position == "1")
        #expect(try parser.feed("\n".utf8).isEmpty)
        #expect(parser.position == "2")
    }

    @Test("invalid UTF-8 is replaced")
    func invalid() throws {
        var parser = EventParser(bytesMax: 100)
        #expect(try parser.feed(Array("data:".utf8) + [0xFF, 0x0A, 0x0A]).map(\.data) == [Array("\u{FFFD}".utf8)])
    }

    @Test(
        "the limit applies to a line and to an event, but not to the stream", arguments: ["a", "data\n", "data: a\n"])
    func limit(piece: String) throws {
        var parser = EventParser(bytesMax: 10)
        #expect(try parser.feed(String(repeating: "data: abcd\n\n", count: 20).utf8).count == 20)
        #expect(throws: LineSplitter.TooLarge.self) { try parser.feed(String(repeating: piece, count: 11).utf8) }
    }
}

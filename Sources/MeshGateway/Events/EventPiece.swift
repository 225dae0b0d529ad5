internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// A part of a stream of server-sent events. It is encoded once, and all the listeners that get it share it.
struct EventPiece: Sendable {
    static let bytesMax = ResponseFrame.partBytesMax

    /// Valid UTF-8 of at most `bytesMax`. An event may continue in the next piece.
    private(set) var text: [UInt8]
    /// The same as the content of a JSON string, for the frames of a client's connection.
    private(set) var escaped: [UInt8]

    private init(_ text: ArraySlice<UInt8>) {
        self.text = Array(text)
        self.escaped = Array(JSON.encode(String(decoding: text, as: UTF8.self)).dropFirst().dropLast())
    }

    static func pieces(of items: [ListenerItem], at path: ActorPath) -> [EventPiece] {
        var text: [UInt8] = []
        func add(_ name: String, _ position: EventPosition?, _ data: some Sequence<UInt8>) {
            if let position { text += "id: \(position.text(for: path))\n".utf8 }
            text += "event: \(name)\ndata: ".utf8
            text += data
            text += "\n\n".utf8
        }
        for item in items {
            switch item {
            case .ready(let position): add("ready", position, "{}".utf8)
            case .event(let json, let position): add("event", position, json)
            case .gap(let gap, let position): add("gap", position, #"{"reason":"\#(gap.rawValue)"}"#.utf8)
            }
        }
        return self.split(text[...])
    }

    static func pieces(of error: MeshError) -> [EventPiece] {
        let data = JSON.encode(["code": error.code.rawValue, "message": error.message, "hint": error.hint])
        return self.split(Array("event: error\ndata: ".utf8)[...] + data + "\n\n".utf8)
    }

    private static func split(_ text: ArraySlice<UInt8>) -> [EventPiece] {
        var (rest, pieces) = (text, [EventPiece]())
        while !rest.isEmpty {
            var end = min(rest.startIndex + Self.bytesMax, rest.endIndex)
            // A character has at most three continuation bytes.
            for _ in 0..<3 where end < rest.endIndex && rest[end] & 0xC0 == 0x80 { end -= 1 }
            pieces.append(EventPiece(rest[..<end]))
            rest = rest[end...]
        }
        return pieces
    }

    /// Returns false, and changes nothing, if the two do not fit into one piece.
    mutating func absorb(_ next: EventPiece) -> Bool {
        guard self.text.count + next.text.count <= Self.bytesMax else { return false }
        self.text += next.text
        self.escaped += next.escaped
        return true
    }
}

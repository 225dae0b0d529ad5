import Foundation
import MeshAPI
import Testing

/// Stored data may have been written by Foundation's encoder, and other programs read with Foundation's decoder.
@Suite struct JSONCodingTests {
    private enum Command: Codable, Hashable {
        case stop
        case start(String, after: UInt64?)
        case nested([Command])
    }

    private enum Color: String, Codable { case red }
    private struct Empty: Codable, Hashable {}

    private struct Everything: Codable, Hashable {
        var text = String(String.UnicodeScalarView((0..<0x100).compactMap(Unicode.Scalar.init))) + "\u{2028}😀"
        var integers: [Int] = [0, -1, 10, .min, .max]
        var unsigned: [UInt64] = [0, .max]
        var bytes: [UInt8] = [0, 255]
        var small: Int16 = -3
        var wide: Int128 = .min
        var doubles = [0, 1, -1.5, 0.1, 1e-7, 1e15, 1e16, 1e300]
        var floats: [Float] = [0.1, 2, 1e-20]
        var flags = [true, nil, false]
        var absent: String?
        var byNumber = [10: "a", 9: "b", -1: "c"]
        var byName = ["b": 1, "B": 2, "a10": 3, "a9": 4, "é": 5, "_": 6, "": 7]
        var byColor = [Color.red: 1]
        var commands: [Command] = [.stop, .start("a", after: nil), .nested([.start("b", after: 3)])]
        var data = Data([1, 2, 255, 254])
        var date = Date(timeIntervalSinceReferenceDate: 1.5)
        var url = URL(string: "http://localhost/a?b=c")
        var decimal = Decimal(string: "1.234567890123456789012345")
        var duration = Duration.milliseconds(1_500)
        var empty = Empty()
        var value: JSONValue = ["a": [1, 2.5, .null, "x"]]
    }

    @Test("types have the bytes that Foundation gives them")
    func likeFoundation() throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let expected = String(decoding: try encoder.encode(Everything()), as: UTF8.self)
        #expect(String(decoding: JSON.encode(Everything()), as: UTF8.self) == expected)
        #expect(try JSON.decode(from: expected.utf8) == Everything())
        encoder.outputFormatting = .prettyPrinted
        #expect(try JSON.decode(from: encoder.encode(Everything())) == Everything())
    }

    private struct Order: Decodable {
        struct Item: Decodable {
            var count: UInt8
            var name: String?
        }
        var items: [Item]
    }

    @Test(
        "errors have the case and the path that Foundation gives them",
        arguments: [
            "[]", "null", "{}", #"{"items":{}}"#, #"{"items":[{"count":1},{}]}"#, #"{"items":[{"count":"1"}]}"#,
            #"{"items":[{"count":null}]}"#, #"{"items":[{"count":1,"name":2}]}"#, #"{"items":[{"count":256}]}"#,
            #"{"items":[{"count":1.5}]}"#, #"{"items":[{"count":1,"name":"\ud800"}]}"#, #"{"items":[]"#,
            #"{"items":[{"count":2.0,"name":null}],"unread":["\ud800",1e999]}"#,
        ])
    func errors(text: String) {
        func outcome(_ decode: () throws -> Order) -> String {
            do { return "\(try decode())" } catch {
                return switch error as? DecodingError {
                case .keyNotFound(let key, let context)?:
                    "no \(key.stringValue) \(context.codingPath.map(\.stringValue))"
                case .typeMismatch(_, let context)?: "type \(context.codingPath.map(\.stringValue))"
                case .valueNotFound(_, let context)?: "null \(context.codingPath.map(\.stringValue))"
                case .dataCorrupted?: "corrupted"
                default: "\(error)"
                }
            }
        }
        #expect(
            outcome { try JSON.decode(from: text.utf8) }
                == outcome { try JSONDecoder().decode(Order.self, from: Data(text.utf8)) })
    }

    @Test("the last of a repeated key counts, however it is spelled and however many keys there are")
    func repeatedKeys() throws {
        let many = (0..<50).map { #""k\#($0 % 40)":\#($0)"# }.joined(separator: ",")
        let cases: [String: [String: Int]] = [
            #"{"a":1,"a":2}"#: ["a": 2], #"{"\u0061":1,"a":2,"":3}"#: ["a": 2, "": 3],
            #"{"a":1,"\u0061":2,"é":3,"b" : 4}"#: ["a": 2, "é": 3, "b": 4],
            "{\(many)}": Dictionary(uniqueKeysWithValues: (10..<50).map { ("k\($0 % 40)", $0) }),
        ]
        for (text, members) in cases { #expect(try JSON.decode([String: Int].self, from: text.utf8) == members) }
    }

    @Test("a number that is not finite becomes a string, or an error in a user's value")
    func notFinite() {
        #expect(JSON.encode([Double.nan, -.infinity]) == Array(#"["NaN","-Infinity"]"#.utf8))
        #expect(throws: EncodingError.self) { try JSON.encode(checking: [Float.infinity]) }
    }

    @Test("a type may ask for its container twice, and the last value of a key counts")
    func twice() {
        struct Both: Encodable {
            func encode(to encoder: any Encoder) throws {
                try ["b": 1, "c": 1].encode(to: encoder)
                try ["a": 2, "b": 2].encode(to: encoder)
            }
        }
        #expect(JSON.encode(Both()) == Array(#"{"a":2,"b":2,"c":1}"#.utf8))
    }
}

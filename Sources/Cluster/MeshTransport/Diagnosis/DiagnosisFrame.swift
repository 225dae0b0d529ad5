internal import MeshCore

/// Which of the two sizes of probes came through.
public struct DatagramSizes: OptionSet, Hashable, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Passes wherever datagrams pass at all.
    public static let small = DatagramSizes(rawValue: 1)
    /// As large as an encrypted datagram gets.
    public static let full = DatagramSizes(rawValue: 2)

    /// The probes of a round.
    static let probes: [DatagramSizes] = [.small, .full]
    static let all: DatagramSizes = [.small, .full]

    /// Encrypted, of one that has a single size.
    public var encryptedBytes: Int { self == .full ? DatagramCipher.unfragmentedBytesMax : 64 }

    /// The size that a received probe stands for. 0.7.0 sends a third one, of the largest length that is accepted.
    static func ofProbe(bytes: Int) -> DatagramSizes? {
        bytes == DatagramCipher.encryptedBytesMax ? .full : Self.probes.first { $0.encryptedBytes == bytes }
    }
}

/// How it went to connect to a member where it says that it is.
public enum DialOutcome: UInt8, Sendable {
    case reached, refused, unreachable
    /// Another node or another program has answered.
    case stranger
    /// The connection was accepted, and nobody said who is there. A frozen or overloaded member does that too.
    case inconclusive

    /// Whether it shows that the address does not lead to the member.
    public var isFailure: Bool { self != .reached && self != .inconclusive }
}

/// Body of a `diagnosis` frame: what one member asks another, since only the other can see it, and the answers.
enum DiagnosisFrame: Hashable, Sendable {
    case whatTime
    /// Nanoseconds since 1970 by the wall clock.
    case time(UInt64)
    /// Send me datagrams with this number, and look out for mine.
    case probe(number: UInt64)
    /// Those of the round that came.
    case probed(DatagramSizes)
    /// Open a connection to me at this address.
    case dialAt(Endpoint)
    /// With the address from which the stream of the asking node comes.
    case dialledAt(DialOutcome, source: Endpoint)

    func encoded() -> [UInt8] {
        var writer = WireWriter()
        switch self {
        case .whatTime: writer.write(1 as UInt8)
        case .time(let time):
            writer.write(2 as UInt8)
            writer.write(time)
        case .probe(let number):
            writer.write(3 as UInt8)
            writer.write(number)
        case .probed(let sizes):
            writer.write(4 as UInt8)
            writer.write(sizes.rawValue)
        // 5 and 6 are retired.
        case .dialAt(let endpoint):
            writer.write(7 as UInt8)
            writer.write(endpoint)
        case .dialledAt(let outcome, let source):
            writer.write(8 as UInt8)
            writer.write(outcome.rawValue)
            writer.write(source)
        }
        return writer.bytes
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        switch try reader.read(UInt8.self) {
        case 1: self = .whatTime
        case 2: self = .time(try reader.read())
        case 3: self = .probe(number: try reader.read())
        case 4: self = .probed(DatagramSizes(rawValue: try reader.read()))
        case 7: self = .dialAt(try reader.endpoint())
        case 8:
            guard let outcome = DialOutcome(rawValue: try reader.read()) else { throw WireError(.invalidValue, at: 1) }
            self = .dialledAt(outcome, source: try reader.endpoint())
        default: throw WireError(.unknownKind, at: 0)
        }
        try reader.end()
    }
}

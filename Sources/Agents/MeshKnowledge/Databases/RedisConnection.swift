internal import NIOCore

/// Sends commands to Redis, and reads their replies in the protocol RESP2.
struct RedisConnection {
    struct Failure: Error {
        var cause = "its answer is not that of Redis"
    }

    /// A reply, or an element of one that is a list.
    enum Value: Equatable {
        case text([UInt8])
        case integer(Int)
        case error(String)
        case null
    }

    private static let lineBytesMax = 64 << 10
    private static let textBytesMax = 64 << 20
    private static let elementsMax = 1_024

    private var inbound: NIOAsyncChannelInboundStream<ByteBuffer>.AsyncIterator
    private let outbound: NIOAsyncChannelOutboundWriter<ByteBuffer>
    private var received = ByteBuffer()

    init(_ inbound: NIOAsyncChannelInboundStream<ByteBuffer>, _ outbound: NIOAsyncChannelOutboundWriter<ByteBuffer>) {
        self.inbound = inbound.makeAsyncIterator()
        self.outbound = outbound
    }

    /// Throws if Redis refuses one of the commands.
    mutating func execute(_ commands: [[String]]) async throws {
        try await self.outbound.write(ByteBuffer(string: commands.map(Self.encoded).joined()))
        for _ in commands {
            for case .error(let text) in try await self.reply() {
                // An error may repeat a command's arguments, and with them the password.
                throw Failure(cause: String(text.prefix { $0 != "'" && $0 != "`" }.prefix(200)))
            }
        }
    }

    /// Returns the elements of a list, or else the one value, which may be an error.
    mutating func query(_ command: String...) async throws -> [Value] {
        try await self.outbound.write(ByteBuffer(string: Self.encoded(command)))
        return try await self.reply()
    }

    private static func encoded(_ command: [String]) -> String {
        "*\(command.count)\r\n" + command.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
    }

    private mutating func reply() async throws -> [Value] {
        let first = try await self.line()
        guard first.hasPrefix("*") else { return [try await self.value(after: first)] }
        guard let count = Int(first.dropFirst()), 0...Self.elementsMax ~= count else { throw Failure() }
        var values: [Value] = []
        for _ in 0..<count {
            let line = try await self.line()
            values.append(try await self.value(after: line))
        }
        return values
    }

    private mutating func value(after line: String) async throws -> Value {
        let rest = line.dropFirst()
        switch (line.first, Int(rest)) {
        case ("+", _): return .text(Array(rest.utf8))
        case ("-", _): return .error(String(rest))
        case (":", let number?): return .integer(number)
        case ("$", -1): return .null
        case ("$", let length?) where 0...Self.textBytesMax ~= length:
            while self.received.readableBytes < length + 2 { try await self.receive() }
            let bytes = self.received.readBytes(length: length) ?? []
            self.received.moveReaderIndex(forwardBy: 2)
            return .text(bytes)
        default: throw Failure()
        }
    }

    /// Without its CR LF.
    private mutating func line() async throws -> String {
        while true {
            if let end = self.received.readableBytesView.firstIndex(of: UInt8(ascii: "\n")) {
                let bytes = self.received.readBytes(length: end + 1 - self.received.readerIndex) ?? []
                return String(decoding: bytes.dropLast(2), as: UTF8.self)
            }
            guard self.received.readableBytes < Self.lineBytesMax else { throw Failure() }
            try await self.receive()
        }
    }

    private mutating func receive() async throws {
        guard let buffer = try await self.inbound.next(isolation: #isolation) else { throw Failure() }
        self.received.discardReadBytes()
        self.received.writeImmutableBuffer(buffer)
    }
}

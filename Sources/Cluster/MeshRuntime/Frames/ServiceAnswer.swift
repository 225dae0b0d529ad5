internal import MeshCore

/// Body of the `answer` frame to `QueryFrame.request`.
struct ServiceAnswer: Sendable {
    var result: Result<[UInt8], MeshError>

    // Kind, then 1 and the body to the end, or 0 and the error.
    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(10 as UInt8)
        switch self.result {
        case .success(let body):
            writer.write(1 as UInt8)
            writer.bytes += body
        case .failure(let error):
            writer.write(0 as UInt8)
            Outcome.failed(error).write(to: &writer)
        }
        return writer.bytes
    }
}

extension ServiceAnswer {
    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == 10 else { throw WireError(.unknownKind, at: 0) }
        if try reader.read(UInt8.self) == 1 {
            self.result = .success(try reader.array(reader.remaining))
            return
        }
        guard case .failed(let error) = try Outcome.read(from: &reader) else { throw WireError(.invalidValue, at: 2) }
        try reader.end()
        self.result = .failure(error)
    }
}

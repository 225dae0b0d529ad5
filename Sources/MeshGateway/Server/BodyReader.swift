internal import HTTPTypes
internal import HummingbirdCore
internal import MeshCore
internal import NIOCore
internal import NIOHTTP1

/// The body of one request, with one iterator for reading it and for getting rid of the rest.
///
/// Unchecked because the iterator is not `Sendable`: only the task of the request's connection uses a reader.
final class BodyReader: @unchecked Sendable {
    private let alarm: Alarm?
    private let announcedLength: Int
    private var iterator: RequestBody.AsyncIterator?
    private let body: RequestBody
    /// Nothing of the body is left to read; so from the start if none was announced.
    private(set) var isFinished: Bool

    init(_ request: Request, alarm: Alarm?) {
        self.alarm = alarm
        self.body = request.body
        let length = request.headers[.contentLength]
        self.announcedLength = length.map { Int($0) ?? .max } ?? 0
        self.isFinished = (length == nil || length == "0") && request.headers[.transferEncoding] == nil
    }

    @concurrent
    func collect(upTo limit: Int, within timeout: Duration) async throws -> [UInt8] {
        guard self.announcedLength <= limit else { throw MeshError.bodyTooLarge(limit) }
        return try await self.read(upTo: limit, enough: .max, within: timeout)
    }

    /// The next 64 KiB or more, or the rest. Nil at the end of the body.
    @concurrent
    func piece(within timeout: Duration) async throws -> [UInt8]? {
        let bytes = try await self.read(upTo: .max, enough: 64 << 10, within: timeout)
        return bytes.isEmpty ? nil : bytes
    }

    /// A peer that is too slow loses its sending half, which ends the wait and leaves the other half for the answer.
    @concurrent
    private func read(upTo limit: Int, enough: Int, within timeout: Duration) async throws -> [UInt8] {
        guard !self.isFinished else { return [] }
        self.alarm?.set(after: timeout) { $0.closeInput() }
        defer { self.alarm?.clear() }
        var bytes: [UInt8] = []
        do {
            while bytes.count < enough, let buffer = try await self.next() {
                guard bytes.count + buffer.readableBytes <= limit else { throw MeshError.bodyTooLarge(limit) }
                bytes.append(contentsOf: buffer.readableBytesView)
            }
        } catch let error as HTTPParserError {
            guard self.alarm?.hasFired == true else { throw error }
        }
        guard self.alarm?.hasFired != true else {
            throw HTTPFailure(
                .requestTimeout, "deadline_exceeded", "the body did not arrive within \(timeout)",
                hint: "send it faster, or in smaller parts")
        }
        return bytes
    }

    /// Reads and forgets, within bounds.
    @concurrent
    func drain(upTo limit: Int, within timeout: Duration) async {
        self.alarm?.set(after: timeout) { $0.close(promise: nil) }
        defer { self.alarm?.clear() }
        var count = 0
        while count < limit, let buffer = try? await self.next() { count += buffer.readableBytes }
    }

    @concurrent
    private func next() async throws -> ByteBuffer? {
        var iterator = self.iterator ?? self.body.makeAsyncIterator()
        let buffer = try await iterator.next()
        self.iterator = iterator
        if buffer == nil { self.isFinished = true }
        return buffer
    }
}

extension MeshError {
    static func bodyTooLarge(_ limit: Int) -> MeshError {
        MeshError(
            .tooLarge, "the body has more than \(limit) bytes",
            hint: "split it, or send a reference to the data instead")
    }
}

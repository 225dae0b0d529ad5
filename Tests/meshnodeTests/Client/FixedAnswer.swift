import Foundation
import Glibc
import Synchronization
import Testing

@testable import MeshDaemon

/// Answers every request with the same text, and never closes a connection first.
final class FixedAnswer: Sendable {
    final class Counter: Sendable { let value = Atomic(0) }

    let port: UInt16
    let connections = Counter()
    private let listener: Int32

    init(_ text: String) throws {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let status = unsafe withUnsafeMutablePointer(to: &address) { pointer in
            unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
                unsafe bind(listener, address, length) + listen(listener, 16) + getsockname(listener, address, &length)
            }
        }
        try #require(status == 0)
        self.listener = listener
        self.port = UInt16(bigEndian: address.sin_port)
        startThread { [connections] in
            while case let connection = accept(listener, nil, nil), connection >= 0 {
                connections.value.add(1, ordering: .relaxed)
                startThread { Self.serve(connection, Array(text.utf8)) }
            }
            close(listener)
        }
    }

    deinit { shutdown(self.listener, Int32(SHUT_RDWR)) }

    private static func serve(_ connection: Int32, _ answer: [UInt8]) {
        var (byte, tail): (UInt8, UInt32) = (0, 0)
        while unsafe read(connection, &byte, 1) > 0 {
            tail = tail << 8 | UInt32(byte)
            if tail == 0x0D0A_0D0A { _ = unsafe send(connection, answer, answer.count, Int32(MSG_NOSIGNAL)) }
        }
        close(connection)
    }
}

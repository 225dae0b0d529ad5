internal import Glibc
internal import MeshAPI
internal import NIOCore

/// Receives the sockets that the supervisor has bound in the sandbox's network namespace.
///
/// It is a datagram socket with an abstract name. Any process of the node can find that, so the sender proves itself
/// with a token.
final class SocketInbox: Sendable {
    private static let socketsMax = 128
    /// NIO cannot receive descriptors. The wait lasts only while the sandbox starts.
    private static let pollPeriod = Duration.milliseconds(10)

    let name = "meshnode-sandbox-\(UInt64.random(in: 0 ... .max))"
    let token = String(UInt128.random(in: 0 ... .max))
    private let descriptor: Int32

    init() throws {
        self.descriptor = socket(
            AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
        guard self.descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        let path = "\0" + self.name
        let size = socklen_t(MemoryLayout<sa_family_t>.size + path.utf8.count)
        // Unsafe: the address is larger than `size`, and is used only during the call.
        try unsafe SocketAddress(unixDomainSocketPath: path).withSockAddr { address, _ in
            guard unsafe bind(self.descriptor, address, size) == 0 else {
                throw IOError(errnoCode: errno, reason: "bind")
            }
        }
    }

    deinit { close(self.descriptor) }

    /// The caller owns the descriptors. It waits until the task is canceled.
    func receive() async throws -> [Int32] {
        while true {
            let (text, sockets, isWhole) = self.takeDatagram()
            let isOurs = text.elementsEqual(self.token.utf8)
            if isOurs, isWhole { return sockets }
            for socket in sockets { close(socket) }
            if isOurs { throw IOError(errnoCode: EMFILE, reason: "recvmsg") }
            try await Task.sleep(for: Self.pollPeriod)
        }
    }

    /// Empty if none waits.
    private func takeDatagram() -> (text: ArraySlice<UInt8>, sockets: [Int32], isWhole: Bool) {
        let headerWords = MemoryLayout<cmsghdr>.size / MemoryLayout<Int32>.size
        var text = [UInt8](repeating: 0, count: 64)
        var control = [Int32](repeating: -1, count: headerWords + Self.socketsMax)
        var message = unsafe msghdr()
        // Unsafe: the kernel gets each buffer with its size, and the pointers are not used after the call.
        let count = unsafe text.withUnsafeMutableBytes { text in
            unsafe control.withUnsafeMutableBytes { control in
                var vector = unsafe iovec(iov_base: text.baseAddress, iov_len: text.count)
                return unsafe withUnsafeMutablePointer(to: &vector) { vector in
                    unsafe message = msghdr(
                        msg_name: nil, msg_namelen: 0, msg_iov: vector, msg_iovlen: 1, msg_control: control.baseAddress,
                        msg_controllen: control.count, msg_flags: 0)
                    return unsafe recvmsg(self.descriptor, &message, Int32(MSG_CMSG_CLOEXEC))
                }
            }
        }
        guard count >= 0 else { return ([], [], true) }
        // The socket has asked for no other kind of control message.
        let length =
            unsafe message.msg_controllen == 0
            ? 0 : control.withUnsafeBytes { unsafe $0.loadUnaligned(as: cmsghdr.self).cmsg_len }
        let sockets = control.prefix(length / MemoryLayout<Int32>.size).dropFirst(headerWords)
        return (text.prefix(count), Array(sockets), unsafe message.msg_flags & Int32(MSG_CTRUNC) == 0)
    }
}

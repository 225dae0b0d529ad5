import MeshCore

@testable import MeshTransport

private struct Ciphers: ~Copyable {
    var own: DatagramCipher
    var stranger: DatagramCipher

    init() {
        let keys = MeshKeys.generate()
        let cluster = ClusterID.random()
        self.own = DatagramCipher(cluster: cluster, keys: keys)
        self.stranger = DatagramCipher(cluster: .random(), keys: keys)
    }
}

// libFuzzer calls from one thread.
nonisolated(unsafe) private var ciphers = Ciphers()

/// A packet from the wire: raw, of another mesh, damaged, and rightly encrypted with anything inside.
@Sendable func fuzzDatagrams(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    switch input.byte() % 4 {
    case 0:
        // Whoever does not hold the key gets nothing opened.
        require(open(input.rest()) == nil, "opened what nobody sealed")
    case 1:
        let flags = input.byte() & DatagramCipher.compressedFlag
        let body = Array(input.rest().prefix(DatagramCipher.plaintextBytesMax))
        let packet = unsafe encrypt(body, flags: flags, with: &ciphers.own)
        let plaintext = open(packet)
        if flags == 0 { require(plaintext == body, "a sealed packet opens to what was sealed") }
        require(plaintext?.count ?? 0 <= 4096, "a packet grew to \(plaintext?.count ?? 0) bytes")
        let foreign = unsafe encrypt(body, flags: flags, with: &ciphers.stranger)
        require(open(foreign) == nil, "opened a packet of another mesh")
    case 2:
        let body = Array(input.rest().prefix(DatagramCipher.plaintextBytesMax))
        let count = unsafe ciphers.own.encrypt(body.raw)
        let packet = unsafe [UInt8](copying: ciphers.own.encrypted(count))
        require(packet.count <= DatagramCipher.encryptedBytesMax, "a packet of \(packet.count) bytes")
        require(open(packet) == body, "what compresses opens to what was sealed")
    default:
        let (place, flip) = (Int(input.number() & 0xFFFF), input.byte())
        let body = Array(input.rest().prefix(DatagramCipher.plaintextBytesMax))
        var packet = unsafe encrypt(body, flags: 0, with: &ciphers.own)
        packet[place % packet.count] ^= flip
        require((open(packet) != nil) == (flip == 0), "a changed packet opened")
        require(open(Array(packet.dropLast(1 + place % 40))) == nil, "a packet that was cut opened")
    }
}

private func encrypt(_ body: [UInt8], flags: UInt8, with cipher: inout DatagramCipher) -> [UInt8] {
    let count = unsafe body.withUnsafeBufferPointer { body in
        guard let start = body.baseAddress else { return cipher.encrypt(RawSpan()) }
        return unsafe cipher.encrypt(start, count: body.count, flags: flags)
    }
    return [UInt8](copying: cipher.encrypted(count))
}

private func open(_ packet: [UInt8]) -> [UInt8]? {
    do {
        let opened = try unsafe ciphers.own.open(packet.raw)
        return unsafe [UInt8](copying: ciphers.own.plaintext(of: opened))
    } catch { return nil }
}

/// A device of one node, with the two limits that reservations on it must keep.
struct Card: Codable, Hashable, Sendable {
    /// Such as `gpu.0`. Another node of the same machine may have another name for it.
    var name: String
    var uuid: String?
    /// For the replicas of this node. An operator may have declared less than the card has.
    var nodeLimit: Int
    /// For the replicas of all nodes that report the UUID.
    var limit: Int
}

extension Card {
    init(_ device: GPUDevice) {
        self.init(
            name: device.name, uuid: device.uuid, nodeLimit: device.total,
            limit: max(device.total, device.driverTotal ?? 0))
    }
}

extension Ledger {
    /// The replicas on a card: those of this node, and those of other nodes that have its UUID.
    func replicas(on card: Card, of node: String, boot: UInt64) -> [Replica] {
        self.replicas.filter { replica in
            if replica.node == node, replica.boot == boot, replica.devices.contains(card.name) { return true }
            return card.uuid.map { replica.uuids?.contains($0) == true } ?? false
        }
    }

    /// The bytes that are not reserved once the replicas in `gone` have ended.
    func room(on card: Card, of node: String, boot: UInt64, without gone: Set<Int> = []) -> Int {
        let staying = self.replicas(on: card, of: node, boot: boot).filter { !gone.contains($0.id) }
        return min(card.nodeLimit - staying.filter { $0.node == node }.bytes, card.limit - staying.bytes)
    }
}

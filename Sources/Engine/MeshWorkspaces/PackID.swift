internal import MeshAPI
internal import MeshCore
internal import MeshStore

extension ActorClient {
    /// An id for a new pack. Larger packs than one chunk spread over all partitions.
    func packID(chunks: Int, beside actor: ActorPath?) -> String {
        let random = randomID()
        let anywhere = "\(random.prefix(24))-\(chunks)"
        guard chunks == 1, let actor, let placement = (self.mesh as? any PartitionedMesh)?.placement else {
            return anywhere
        }
        let partition = placement.partition(of: actor)
        let stem = String(random.prefix(20))
        return (0x1000...0xFFFF).lazy.map { stem + String($0, radix: 16) + "-1" }
            .first { placement.partition(of: Blob(id: $0, size: 1).chunk(0)) == partition } ?? anywhere
    }
}

package import MeshCore
internal import MeshStore

extension Placement {
    /// A run's id with other last digits, so that the run lies in the partition of `actor`.
    package func id(like id: String, beside actor: ActorPath) -> String {
        self.id(like: id, in: self.partition(of: actor))
    }

    package func id(like id: String, in partition: Partition) -> String {
        let stem = String(id.dropLast(5))
        return self.ending(of: SystemPath.run(stem).description, in: partition).map { stem + $0 } ?? id
    }
}

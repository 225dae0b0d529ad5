internal import MeshCore
internal import MeshMembership
internal import Synchronization

/// The other members whose replicas are about to fill their disks.
///
/// A replica must store whatever its leader accepts, so only the leaders can protect its reserve.
final class FullMembers: Sendable {
    /// The field by which a member asks all leaders to refuse new work.
    static let halt = Label(AdvertisedField.full, "replicas")

    private let names = Mutex<[String]>([])

    func note(_ members: [Member], except local: NodeID) {
        let full = members.filter {
            $0.description.id != local && $0.state == .alive && $0.capabilities.contains(Self.halt)
        }
        self.names.withLock { $0 = full.map(\.description.name) }
    }

    var refusal: MeshError? {
        self.names.withLock { $0.first }.map { name in
            MeshError(
                .overloaded, "the disk of the member \(name) is full",
                hint: "delete data, or free some space on \(name)", retryAfter: .seconds(5))
        }
    }
}

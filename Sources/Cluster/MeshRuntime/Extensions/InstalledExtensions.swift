internal import MeshAPI
internal import MeshCore
internal import MeshPlacement
internal import Synchronization

/// The handler kinds and services that layers above the mesh have added to this node.
final class InstalledExtensions: Sendable {
    private static let root = "/meshnode/"

    private let kinds = Mutex<[String: HandlerKind]>([:])
    private let services = Mutex<[String: any MeshService]>([:])
    private let workCounts = Mutex<[@Sendable () -> Int]>([])

    let zones = Mutex(TimeZones { _ in nil })

    func install(_ added: MeshExtension) {
        if let count = added.workInProgress { self.workCounts.withLock { $0.append(count) } }
        for kind in added.handlers {
            precondition(
                ActorDefinition.isDottedName(kind.name) && BuiltIn(rawValue: kind.name) == nil,
                "\(kind.name) cannot be the name of a handler kind")
            let old = self.kinds.withLock { $0.updateValue(kind, forKey: kind.name) }
            precondition(old == nil, "the handler kind \(kind.name) is installed twice")
        }
        for service in added.services {
            precondition(ActorDefinition.isDottedName(service.name), "\(service.name) cannot be the name of a service")
            let old = self.services.withLock { $0.updateValue(service, forKey: service.name) }
            precondition(old == nil, "the service \(service.name) is installed twice")
        }
    }

    var workInProgress: Int { self.workCounts.withLock { $0 }.reduce(0) { $0 + $1() } }

    var scheduleActor: ScheduleActor { ScheduleActor(zones: self.zones.withLock { $0 }) }

    func service(named name: String) -> (any MeshService)? { self.services.withLock { $0[name] } }

    func kind(named name: String) -> HandlerKind? { self.kinds.withLock { $0[name] } }

    /// The kind that serves a path of the form `/meshnode/{name}/...`.
    func kind(at path: ActorPath) -> HandlerKind? {
        guard path.isReserved else { return nil }
        let rest = path.description.utf8.dropFirst(Self.root.utf8.count)
        return rest.firstIndex(of: UInt8(ascii: "/")).flatMap { self.kind(named: String(Substring(rest[..<$0]))) }
    }

    /// The path prefixes that a listing of `prefix` leaves out: those of all kinds that it does not name.
    func hiddenPrefixes(listing prefix: String) -> [String] {
        self.kinds.withLock { Array($0.keys) }.map { Self.root + $0 }.filter { !prefix.hasPrefix($0) }.map { $0 + "/" }
    }
}

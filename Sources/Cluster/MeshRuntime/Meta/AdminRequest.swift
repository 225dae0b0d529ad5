internal import MeshAPI
internal import MeshCore
internal import MeshPlacement

/// What an operator wants of the leader of the meta group.
enum AdminRequest: Hashable, Sendable {
    case drain(NodeID, DrainRequest)
    /// To know what holds for the mesh, once this was changed.
    case settings(SettingsRequest)
    /// To define, or to delete a definition; nothing else.
    case change(MetaCommand)
}

/// What came of a request, as the body of an `answer` frame.
enum MetaAnswer: Hashable, Sendable {
    case progress(DrainProgress)
    case settings(MeshSettings)
    /// In the order in which they were given, without the definitions, which the asker has.
    case defined([DefinedVersion])
    /// It may have been done, or be done yet: who led the meta group does no longer.
    case unknown
    /// Another node leads the meta group, if any does; nothing was done.
    case elsewhere(NodeID?)
    case refused(MeshError)

    // Kind, what it is, and what belongs to it: standing, leads u32, replicas u32, wanted u32, u8 voter, u8 settled; or
    // replicas u8, milliseconds u64; or u16 count, each: version u64, origin, change text8.
    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(6 as UInt8)
        switch self {
        case .progress(let progress):
            writer.write(1 as UInt8)
            writer.write(progress.standing)
            writer.write(UInt32(clamping: progress.leads))
            writer.write(UInt32(clamping: progress.replicas))
            writer.write(UInt32(clamping: progress.wanted))
            writer.write((progress.isVoterOfMeta ? 1 : 0) as UInt8)
            writer.write((progress.isSettled ? 1 : 0) as UInt8)
        case .elsewhere(let leader):
            writer.write(2 as UInt8)
            writer.write((leader == nil ? 0 : 1) as UInt8)
            if let leader { writer.write(leader) }
        case .refused(let error):
            writer.write(3 as UInt8)
            Outcome.failed(error).write(to: &writer)
        case .settings(let settings):
            writer.write(4 as UInt8)
            writer.write(UInt8(settings.replicas))
            writer.write(UInt64(clamping: settings.replaceAfter.nanoseconds / 1_000_000))
        case .defined(let versions):
            writer.write(5 as UInt8)
            writer.write(UInt16(versions.count))
            for defined in versions {
                writer.write(defined.version)
                writer.write(defined.origin)
                writer.write(shortText: defined.change.rawValue)
            }
        case .unknown: writer.write(6 as UInt8)
        }
        return writer.bytes
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == 6 else { throw WireError(.unknownKind, at: 0) }
        switch try reader.read(UInt8.self) {
        case 1:
            var progress = DrainProgress(standing: try reader.standing(), isVoterOfMeta: false)
            progress.leads = Int(try reader.read(UInt32.self))
            progress.replicas = Int(try reader.read(UInt32.self))
            progress.wanted = Int(try reader.read(UInt32.self))
            progress.isVoterOfMeta = try reader.read(UInt8.self) == 1
            progress.isSettled = try reader.read(UInt8.self) == 1
            self = .progress(progress)
        case 2: self = .elsewhere(try reader.read(UInt8.self) == 1 ? try reader.nodeID() : nil)
        case 3:
            guard case .failed(let error) = try Outcome.read(from: &reader) else {
                throw WireError(.invalidValue, at: 1)
            }
            self = .refused(error)
        case 4:
            var settings = MeshSettings()
            settings.replicas = Int(try reader.read(UInt8.self))
            settings.replaceAfter = try reader.milliseconds()
            self = .settings(settings)
        case 5:
            var versions: [DefinedVersion] = []
            for _ in 0..<(try reader.read(UInt16.self)) {
                let version = try reader.read(UInt64.self)
                let origin = try reader.nodeID()
                guard let change = DefinitionTable.Change(rawValue: try reader.shortText()) else {
                    throw WireError(.invalidValue, at: reader.offset)
                }
                versions.append(DefinedVersion(version: version, origin: origin, change: change))
            }
            self = .defined(versions)
        case 6: self = .unknown
        default: throw WireError(.unknownKind, at: 1)
        }
        try reader.end()
    }
}

/// What a definition, or the trace of its deletion, became in the log.
struct DefinedVersion: Hashable, Sendable {
    var version: UInt64
    var origin: NodeID
    var change: DefinitionTable.Change
}

extension AdminRequest {
    // Kind u8, then node and request; or replicas u8 and milliseconds u64, each 0 if it stays; or the command of the log.
    func write(to writer: inout WireWriter) {
        switch self {
        case .drain(let node, let adminRequest):
            writer.write(1 as UInt8)
            writer.write(node)
            adminRequest.write(to: &writer)
        case .settings(let adminRequest):
            writer.write(2 as UInt8)
            writer.write(UInt8(clamping: adminRequest.replicas ?? 0))
            writer.write(UInt64(clamping: (adminRequest.replaceAfter?.nanoseconds ?? 0) / 1_000_000))
        case .change(let command):
            writer.write(3 as UInt8)
            writer.write(command)
        }
    }

    static func read(from reader: inout WireReader) throws(WireError) -> AdminRequest {
        switch try reader.read(UInt8.self) {
        case 1: return .drain(try reader.nodeID(), try DrainRequest.read(from: &reader))
        case 2:
            let replicas = try reader.read(UInt8.self)
            let replaceAfter = try reader.milliseconds()
            return .settings(
                SettingsRequest(
                    replicas: replicas == 0 ? nil : Int(replicas),
                    replaceAfter: replaceAfter == .zero ? nil : replaceAfter))
        case 3:
            let place = reader.offset
            let command = try reader.metaCommand()
            switch command {
            case .define, .delete: return .change(command)
            // The others are the leader's own business.
            default: throw WireError(.invalidValue, at: place)
            }
        default: throw WireError(.unknownKind, at: reader.offset - 1)
        }
    }
}

extension SettingsRequest {
    var commands: [MetaCommand] {
        [self.replicas.map(MetaCommand.setReplicas), self.replaceAfter.map(MetaCommand.setReplaceAfter)].compactMap(
            \.self)
    }
}

extension DrainRequest {
    func write(to writer: inout WireWriter) {
        switch self {
        case .look: writer.write(0 as UInt8)
        case .begin(let reason):
            writer.write(1 as UInt8)
            writer.write(shortText: reason)
        case .cancel: writer.write(2 as UInt8)
        }
    }

    static func read(from reader: inout WireReader) throws(WireError) -> DrainRequest {
        switch try reader.read(UInt8.self) {
        case 0: return .look
        case 1: return .begin(reason: try reader.shortText())
        case 2: return .cancel
        default: throw WireError(.unknownKind, at: reader.offset - 1)
        }
    }
}

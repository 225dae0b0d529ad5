internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuns
internal import MeshWorkers

/// Offsets of time zones. FoundationEssentials has no zone rules, and libc has them only for the whole process, so
/// this asks `date`.
enum ZoneOffset {
    static func seconds(in zone: String, at time: Int) async throws -> Int {
        guard zone != "UTC" else { return 0 }
        // `date` takes an unknown zone for UTC.
        let script = #"test -f "/usr/share/zoneinfo/$TZ" && exec date -d "@$0" +%z"#
        let exec = ActorDefinition.Exec(
            command: ["sh", "-c", script, String(time)], environment: [Label("TZ", zone)], directory: nil)
        guard zone.isIdentifier(bytesMax: 64, punctuation: "/_-+"),
            case .succeeded(let output) = await ProgramRun.run(exec, input: [], outputBytesMax: 5, guardian: nil),
            let offset = Int(String(decoding: output, as: UTF8.self))
        else {
            throw AgentError(
                .invalidArguments, "this node does not know the time zone '\(zone.prefix(64))'",
                hint: "use an IANA name such as Europe/Berlin; the node needs the package tzdata")
        }
        return offset / 100 * 3_600 + offset % 100 * 60
    }
}

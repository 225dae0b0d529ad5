internal import FoundationEssentials
internal import Glibc
public import MeshDocuments

/// Which `llama-server` is asked about the GPUs that NVML does not know.
public enum ListerSetting: Hashable, Sendable, CustomStringConvertible {
    /// The one in `PATH`, if there is one.
    case automatic
    case off
    case program(String)

    public init(parsing text: String) throws(InvalidValue) {
        switch text {
        case "auto": self = .automatic
        case "none": self = .off
        default:
            guard text.contains("/"), !text.utf8.contains(0) else {
                throw InvalidValue(
                    "'\(text)' is neither auto, none nor the path of a program such as /opt/llama-server")
            }
            self = .program(text)
        }
    }

    /// The default. A node that is told to ask no driver asks no lister either.
    init(beside nvml: NVMLSetting) { self = nvml == .off ? .off : .automatic }

    public var description: String {
        switch self {
        case .automatic: "auto"
        case .off: "none"
        case .program(let path): path
        }
    }

    /// The path of the program, if there is one to ask now.
    func find() -> String? {
        switch self {
        case .automatic:
            let directories = (ProcessInfo.processInfo.environment["PATH"] ?? "").split(separator: ":")
            // The path is a string that lasts for the call.
            return directories.map { "\($0)/llama-server" }.first { unsafe access($0, X_OK) == 0 }
        case .off: return nil
        case .program(let path): return path
        }
    }
}

/// Where the commands keep what they remember between invocations. Nil without a home directory.
func stateDirectory(in environment: [String: String]) -> String? {
    func directory(_ name: String) -> String? { environment[name].flatMap { $0.hasPrefix("/") ? $0 : nil } }
    let state = directory("XDG_STATE_HOME") ?? directory("HOME").map { $0 + "/.local/state" }
    return state.map { $0 + "/meshnode" }
}

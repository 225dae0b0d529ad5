/// What llama.cpp reads from its options and its variables. An option overrides a variable, and the last option counts.
struct LlamaSettings: Sendable {
    /// The options that have a value and change the memory on a GPU. `llama-fit-params` rejects those of the server.
    private static let sizingOptions: Set<String> = [
        "-b", "--batch-size", "-ub", "--ubatch-size", "-ctk", "--cache-type-k", "-ctv", "--cache-type-v", "-fa",
        "--flash-attn", "-ngl", "--gpu-layers", "--n-gpu-layers", "-ot", "--override-tensor", "-ncmoe", "--n-cpu-moe",
        "-ts", "--tensor-split", "-sm", "--split-mode", "-mg", "--main-gpu", "-dev", "--device", "--override-kv",
    ]
    private static let sizingFlags: Set<String> = ["-cmoe", "--cpu-moe", "--swa-full", "-nkvo", "--no-kv-offload"]

    var arguments: [String]
    var variables: [String: String]

    /// In tokens. 0 stands for the model's limit.
    var context: Int? { self.value("LLAMA_ARG_CTX_SIZE", "-c", "--ctx-size").flatMap { Int($0) } }
    var layers: String? { self.value("LLAMA_ARG_N_GPU_LAYERS", "-ngl", "--gpu-layers", "--n-gpu-layers") }
    var devices: String? { self.value("LLAMA_ARG_DEVICE", "-dev", "--device") }
    var projector: String? { self.value("LLAMA_ARG_MMPROJ", "-mm", "--mmproj") }
    var draft: String? { self.value("LLAMA_ARG_SPEC_DRAFT_MODEL", "-md", "--model-draft", "--spec-draft-model") }
    var hasDraftDevices: Bool { self.has("-devd", "--device-draft", "--spec-draft-device") }

    var staysOnCPU: Bool { self.layers == "0" || self.devices == "none" }
    var asksForGPU: Bool { !self.staysOnCPU && (self.layers != nil || self.devices != nil) }
    /// The engine moves as many layers to the GPU as it finds room for.
    var fitsLayers: Bool { self.layers == "auto" || self.layers == "-1" }

    /// The number of equal parts into which the context is divided. By default, all slots share the whole context.
    var contextParts: Int { self.has("-kvu", "--kv-unified") ? 1 : self.givenSlots ?? 1 }

    /// The requests that the server works on at once.
    var slots: Int { self.givenSlots ?? 4 }

    /// Nil for -1, which is the server's default.
    private var givenSlots: Int? {
        let slots = self.value("LLAMA_ARG_N_PARALLEL", "-np", "--parallel").flatMap { Int($0) }
        return slots.flatMap { $0 > 0 ? min($0, 256) : nil }
    }

    /// The options for `llama-fit-params`, except the model, the context and the slots.
    var sizingArguments: [String] {
        self.arguments.indices.flatMap { index -> [String] in
            let option = Self.option(self.arguments[index])
            if Self.sizingFlags.contains(option) { return [option] }
            guard Self.sizingOptions.contains(option), index + 1 < self.arguments.count else { return [] }
            return [option, self.arguments[index + 1]]
        }
    }

    private func has(_ names: String...) -> Bool { self.arguments.contains { names.contains(Self.option($0)) } }

    private func value(_ variable: String, _ names: String...) -> String? {
        let index = self.arguments.dropLast().lastIndex { names.contains(Self.option($0)) }
        return index.map { self.arguments[$0 + 1] } ?? self.variables[variable]
    }

    /// llama.cpp takes `_` for `-` in long options.
    private static func option(_ word: String) -> String {
        word.hasPrefix("--") ? word.replacing("_", with: "-") : word
    }
}

/// Which of the daemon's variables a program inherits.
///
/// It travels as a variable in the program's definition, so it needs no change of a stored format. The daemon's own
/// variable of that name lists what the programs without `inherit` get.
package struct Inheritance: Sendable {
    package static let variable = "MESHNODE_INHERIT"
    package static let expectation = "must list names of variables; a final * matches any rest"

    /// Without these, few programs work.
    private static let basics = ["PATH", "HOME", "USER", "LANG", "LC_*", "TZ", "TMPDIR"]

    /// Where the machine has its interpreters, proxies, certificates, GPUs and collector. Every list includes these.
    private static let settings: [String] = [
        "LOGNAME", "SHELL", "LANGUAGE", "TZDIR", "XDG_*", "LD_LIBRARY_PATH", "PYTHON*", "VIRTUAL_ENV", "JAVA_HOME",
        "NODE_PATH", "NODE_OPTIONS", "NODE_ENV", "MESHNODE_DATA", "MESHNODE_PYTHON", "MESHNODE_NODEJS", "MESHNODE_SDK",
        "MESHNODE_STATE", "MESHLOCAL_*", "PYENV_*", "CONDA_PREFIX",
        "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "all_proxy", "no_proxy",
        "NODE_USE_ENV_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE",
        "NODE_EXTRA_CA_CERTS", "GIT_SSL_CAINFO",
        "CUDA_*", "NVIDIA_VISIBLE_DEVICES", "NVIDIA_DRIVER_CAPABILITIES", "NCCL_*", "ROCM_*", "ROCR_*", "HIP_*",
        "HSA_*", "GGML_*", "VK_DRIVER_FILES", "VK_ICD_FILENAMES", "ONEAPI_*", "ZES_*", "ZE_AFFINITY_MASK", "OMP_*",
        // The exporter's headers hold credentials, so they are not among these.
        "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_PROTOCOL", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
        "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_TRACES_*", "OTEL_SERVICE_NAME", "OTEL_RESOURCE_ATTRIBUTES",
        "OTEL_SDK_DISABLED",
    ]

    /// For a program whose definition has no `inherit`.
    package static let standard = Inheritance(
        patterns: Inheritance.basics + Inheritance.list(in: Secrets.environment[Inheritance.variable] ?? ""))

    package static let ofEngines = Inheritance.standard.adding([
        "HF_*", "HUGGINGFACE_HUB_CACHE", "TRANSFORMERS_*", "LLAMA_*", "OLLAMA_*", "VLLM_*", "ORT_*", "PYTORCH_*",
        "TORCH_*", "TRITON_*",
    ])

    /// An installer executes the build scripts of packages.
    package static let ofInstallers = Inheritance.standard.adding([
        "PIP_*", "UV_*", "POETRY_*", "NETRC", "npm_config_*", "NPM_CONFIG_*", "pnpm_config_*", "PNPM_*", "COREPACK_*",
        "GIT_CONFIG_*", "GIT_SSH_COMMAND", "CC", "CXX", "CFLAGS", "CXXFLAGS", "LDFLAGS", "PKG_CONFIG_PATH",
        "CARGO_HOME", "RUSTUP_HOME",
    ])

    /// A leading `!` excludes a name. With no pattern, a program inherits nothing.
    private let patterns: [String]

    /// The basic variables and these. Nil if one is not a name.
    package init?(only names: [String]) {
        let isName = { (name: String) in
            !name.isEmpty
                && name.utf8.dropLast(name.hasSuffix("*") ? 1 : 0).allSatisfy { $0.isAlphanumeric || $0 == 0x5F }
        }
        guard names.count <= 256, names.allSatisfy(isName) else { return nil }
        self.patterns = Self.basics + names
    }

    /// Nil stands for `standard`.
    package init(text: String?) { self.patterns = text.map { Self.list(in: $0) } ?? Self.standard.patterns }

    private init(patterns: [String]) { self.patterns = patterns }

    package var text: String { self.patterns.joined(separator: ",") }

    package func excluding(_ names: Set<String>) -> Inheritance { self.adding(names.sorted().map { "!" + $0 }) }

    package func includes(_ name: String) -> Bool {
        func matches(_ pattern: String) -> Bool {
            pattern.hasSuffix("*") ? name.hasPrefix(pattern.dropLast()) : name == pattern
        }
        guard !self.patterns.isEmpty, !Secrets.meshVariables.contains(name), name != Self.variable,
            !self.patterns.contains("!" + name)
        else { return false }
        return self.patterns.contains(where: matches) || Self.settings.contains(where: matches)
    }

    private func adding(_ patterns: [String]) -> Inheritance { Inheritance(patterns: self.patterns + patterns) }

    private static func list(in text: String) -> [String] {
        text.split(whereSeparator: { $0 == "," || $0 == " " }).map { String($0) }
    }
}

import MeshCore
import Testing

@testable import MeshServing

@Suite struct DefinitionTests {
    @Test(arguments: [
        ("source: /m", "spec.engine is missing"),
        ("engine: llamacpp, source: /m", "did you mean 'llama.cpp'"),
        ("engine: vllm, source: /m, command: [x]", "exclude each other"),
        ("engine: ollama", "source"),
        ("engine: ollama, source: m.gguf", "neither an absolute path"),
        ("engine: ollama, source: 'hf://o/r/../../x'", "neither an absolute path"),
        ("engine: ollama, source: 'hf://o'", "neither an absolute path"),
        ("engine: llama.cpp, source: 'hf://o/r'", "must name a file"),
        ("command: []", "must list a program"),
        ("command: [x, '{source}']", "there is no spec.source"),
        ("command: [x], gpu: {memory: much}", "spec.gpu.memory must be a size"),
        ("command: [x], gpu: {memory: 1GiB}, env: {CUDA_VISIBLE_DEVICES: '0'}", "the mesh chooses the GPU"),
        ("command: [x], replicas: {min: 3, max: 2}", "spec.replicas.max must be from 3"),
        ("command: [x], health: health", "must be a path"),
        ("command: [x], sha256: abc", "64 hexadecimal digits"),
        ("command: [x], replica: {min: 1}", "did you mean 'replicas'"),
    ])
    func aMistakeIsNamed(spec: String, expected: String) {
        let error = #expect(throws: MeshError.self) { try deployment("a", spec) }
        #expect(error?.description.contains(expected) == true, "\(String(describing: error))")
    }

    @Test func scalingIsNoNewRevision() throws {
        let revision = try model("a", "replicas: {min: 1}").revision
        #expect(try model("a", "replicas: {min: 2}, queue: {max: 5}").revision == revision)
        #expect(try model("a", "replicas: {min: 1}, env: {A: 1}").revision != revision)
    }

    @Test func aHubSourceHasItsTokenizerAtTheTop() throws {
        let options = try deployment("a", "engine: onnx, source: 'hf://o/r@v1/onnx/m.onnx'").model
        #expect(options?.source == .hub(.init(repository: "o/r", revision: "v1", path: "onnx/m.onnx")))
        #expect(options?.tokenizer == .hub(.init(repository: "o/r", revision: "v1", path: "tokenizer.json")))
    }

    @Test(arguments: [
        (
            "vllm",
            "--host 127.0.0.1 --port 1 --tensor-parallel-size 2 --max-model-len auto --gpu-memory-utilization 0.25 --extra"
        ),
        (
            "tgi",
            "--hostname 127.0.0.1 --port 1 --num-shard 2 --master-port 2 --shard-uds-path /d/tgi-1 --cuda-memory-fraction 0.25 --extra"
        ),
    ])
    func anEngineIsToldItsShare(engine: String, ending: String) throws {
        let served = try deployment(
            "a", "engine: \(engine), source: /m, args: [--extra], gpu: {memory: 20GiB, count: 2}")
        let devices = (0..<2).map { GPUDevice(name: "gpu.\($0)", total: 80 * gib, free: 80 * gib) }
        let given = Engine.Resources(port: 1, sparePort: 2, source: "/m", devices: devices, directory: "/d")
        #expect(Engine(served, try #require(served.model), given).command.joined(separator: " ").hasSuffix(ending))
    }

    @Test(arguments: [
        ("vllm, source: 'hf://Qwen/Qwen3-8B'", "size 1 --tool-call-parser hermes --enable-auto-tool-choice"),
        ("vllm, source: 'hf://Qwen/Qwen3-Coder-30B@v2'", "qwen3_xml --enable-auto-tool-choice --revision v2"),
        (
            "vllm, source: 'hf://Qwen/Qwen3-8B', args: [--tool_call_parser=own]",
            "size 1 --enable-auto-tool-choice --tool_call_parser=own"
        ),
        ("tgi, source: 'hf://o/r@v2'", "/d/tgi-1 --revision v2"),
        ("tgi, source: 'hf://o/r@v2', args: [--revision, v3]", "/d/tgi-1 --revision v3"),
        ("llama.cpp, source: 'hf://o/r@v2/m', embeddings: true", "--embeddings --batch-size 8192 --ubatch-size 8192"),
        ("llama.cpp, source: /m, embeddings: true, args: [-ub, '64']", "--embeddings -ub 64"),
    ])
    func aPresetServesToolsRevisionsAndLongPassages(spec: String, ending: String) throws {
        let served = try deployment("a", "engine: " + spec)
        let given = Engine.Resources(port: 1, sparePort: 2, source: "/m", directory: "/d")
        #expect(Engine(served, try #require(served.model), given).command.joined(separator: " ").hasSuffix(ending))
        #expect(served.warnings.isEmpty)
    }

    @Test(arguments: [
        ("engine: vllm, source: /models/own", "--tool-call-parser"),
        ("command: [x, '{source}'], source: 'hf://o/r@v2'", "{revision}"),
    ])
    func applyWarnsOfWhatAnEngineIsNotTold(spec: String, fix: String) throws {
        #expect(try deployment("a", spec).warnings.first?.contains(fix) == true)
    }

    @Test func ollamaGetsALargeContextAndNoMoreRequestsThanItServes() throws {
        let served = try deployment("a", "engine: ollama, source: /m")
        let options = try #require(served.model)
        let engine = Engine(served, options, Engine.Resources(port: 1, sparePort: 2, directory: "/d"))
        #expect(engine.defaults["OLLAMA_CONTEXT_LENGTH"] == "32768" && options.concurrencyMax == 1)
        let parallel = try deployment("a", "engine: ollama, source: /m, env: {OLLAMA_NUM_PARALLEL: '4'}")
        #expect(parallel.model?.concurrencyMax == 4)
    }
}

internal import MeshAPI
internal import MeshEngine
internal import MeshMembership
internal import MeshModels
internal import MeshRuntime
internal import MeshServing

extension Daemon {
    /// Installs the serving of models and workers in the runtime, for as long as `body` runs.
    func withServing(_ body: () async throws -> Void) async throws {
        self.runtime.install(self.serving.meshExtension)
        ClosedTargets.close { [weak serving = self.serving] in serving?.hasEngine(at: $0) == true }
        do { try await body() } catch {
            await self.serving.shutdown()
            throw error
        }
        await self.serving.shutdown()
    }

    func keepServing(_ workers: WorkerRegistry) async {
        while self.state.phase == .joining {
            guard (try? await Task.sleep(for: .milliseconds(100))) != nil else { return }
        }
        await self.serving.run { name in
            let load = workers.load(ofWorker: name)
            let depth = max(load.depth, self.depthThatKeepsReplicas(of: name, in: workers))
            return WorkerDemand(runs: load.runs, depth: depth, attached: load.attached, isKnown: load.isKnown)
        }
    }

    /// The operator's capabilities, with the models that are healthy here and the GPU memory that is reserved.
    var declaredAndServed: [Label] {
        var labels = self.configuration.capabilities
        let reserved = self.serving.reservedBytes
        if reserved > 0 {
            labels =
                labels.filter { $0.key != FactKey.gpuReserved } + [Label(FactKey.gpuReserved, "\(reserved >> 20)MiB")]
        }
        var models = labels.filter { $0.key == "model" }.map(\.value)
        for name in self.serving.localModels
        where (models + [name]).joined(separator: ",").utf8.count <= CapabilityField.valueBytesMax {
            models.append(name)
        }
        guard !models.isEmpty else { return labels }
        return labels.filter { $0.key != "model" } + [Label("model", models.joined(separator: ","))]
    }
}

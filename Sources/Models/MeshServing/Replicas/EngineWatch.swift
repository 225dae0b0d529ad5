internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshModels
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// Watches a ready replica for a lost GPU, an engine that does not answer, and an engine that fails all requests.
struct EngineWatch: Sendable {
    private static let healthInterval = Duration.seconds(5)
    private static let missedChecksMax = 6
    private static let deviceInterval = Duration.seconds(1)
    private static let sampleTimeout = Duration.seconds(60)
    /// How long the requests in progress can excuse an engine that fails its test.
    private static let drainTimeout = Duration.seconds(300)

    let replica: LocalReplica
    let host: any ServingHost
    let http: HTTPClient
    /// Such as `http://127.0.0.1:8080`. Nil for a worker.
    let address: String?
    /// The path of the health check. Nil for a worker.
    let health: String?
    let devices: [GPUDevice]

    /// Throws a `ReplicaFailure` when the replica must end. Otherwise it runs until it is cancelled.
    func run() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await self.watchHealth() }
            if !self.devices.isEmpty { group.addTask { try await self.watchDevices() } }
            if let address = self.address { group.addTask { try await self.watchFaults(at: address) } }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// A worker has no health check, and always passes.
    func isHealthy() async -> Bool {
        guard let address = self.address, let health = self.health else { return true }
        let response = try? await self.http.execute(HTTPClientRequest(url: address + health), timeout: .seconds(5))
        _ = try? await response?.body.first(bytes: 4_096)
        return response.map { 200..<300 ~= $0.status.code } ?? false
    }

    private func watchHealth() async throws {
        var missed = 0
        while missed < Self.missedChecksMax {
            try await Task.sleep(for: Self.healthInterval)
            missed = await self.isHealthy() ? 0 : missed + 1
        }
        throw ReplicaFailure("the engine failed \(missed) health checks in a row")
    }

    private func watchDevices() async throws {
        // Listed devices are read only once a minute, and the planner must see the memory that a worker took.
        if self.address == nil, self.devices.contains(where: { $0.listedName != nil }) { await self.host.readGPUs() }
        while true {
            try await Task.sleep(for: Self.deviceInterval)
            let lost = self.host.lostGPUs
            guard let device = self.devices.first(where: { $0.uuid.map(lost.contains) == true }) else { continue }
            let model = device.model.map { " (\(printable($0)))" } ?? ""
            throw ReplicaFailure("its GPU is lost: the driver no longer reports \(device.name)\(model)")
        }
    }

    // MARK: Failed requests

    private func watchFaults(at address: String) async throws {
        let faults = self.replica.faults
        while true {
            let version = faults.changed.version
            if faults.isSuspect { try await self.examine(at: address) }
            try await faults.changed.wait(after: version)
        }
    }

    /// Clears a suspect engine, or throws if it also fails requests that are known to be good.
    private func examine(at address: String) async throws {
        let faults = self.replica.faults
        let deadline = ContinuousClock.now + Self.drainTimeout
        while faults.isSuspect {
            // Requests in progress may fill the engine's queue or its context, which fails a good request too.
            let isExcused = self.replica.activity.requests > 0 && ContinuousClock.now < deadline
            let failure = await self.test(at: address)
            try Task.checkCancellation()
            guard let failure else { return faults.clear() }
            // An answer to another request may have cleared it during the test.
            if !isExcused, faults.isSuspect {
                throw ReplicaFailure(
                    "the engine failed \(EngineFaults.countMax) requests in a row, and then a test request: \(failure)")
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    /// Why the engine is broken. Nil if it works, or if no request is known that it must answer.
    private func test(at address: String) async -> String? {
        var failure: String?
        for sample in self.replica.faults.tests(for: self.replica.deployment) {
            do {
                let timeout = Self.sampleTimeout + sample.duration * 2
                let (status, words) = try await withTimeout(timeout) { try await self.send(sample, to: address) }
                if 200..<300 ~= status { return nil }
                // The reason goes to the ledger, which no erasure reaches.
                let reason = sample.isStandard ? "\(status) \(printable(words))" : failure ?? "\(status)"
                failure = EngineFaults.isFault(status: status) ? reason : nil
            } catch is TimedOut {
                failure = "its answer did not end in time"
            } catch {
                failure = NetworkFailure(error, hiding: nil).message
            }
        }
        return failure
    }

    /// Returns the status, and the first words of an error. A 2xx answer is read to its end, because it may break off.
    private func send(_ sample: EngineFaults.Sample, to address: String) async throws -> (Int, String) {
        var request = HTTPClientRequest(url: address + sample.path)
        request.method = .POST
        request.headers = ["Content-Type": sample.contentType]
        request.body = .bytes(ByteBuffer(bytes: sample.body))
        let response = try await self.http.execute(request, deadline: .distantFuture)
        let status = Int(response.status.code)
        guard 200..<300 ~= status else {
            let words = try await response.body.first(bytes: 300)
            return (status, String(decoding: words, as: UTF8.self))
        }
        for try await _ in response.body {}
        return (status, "")
    }
}

@testable import MeshServing

/// What llama.cpp's programs print, and the options that a model's definition gives them.
@Sendable func fuzzEngines(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    let kind = input.byte() % 4
    let text = String(decoding: input.rest(), as: UTF8.self)
    switch kind {
    case 0, 1: listedDevices(text)
    case 2: printedEstimate(text)
    default: engineOptions(text.split(separator: "\n").map { String($0) })
    }
}

/// The text is both the listing and the log. The node's GPUs are the first of the listed devices.
private func listedDevices(_ text: String) {
    let listed = EngineDevice.all(inListing: text)
    require(listed.allSatisfy { $0.free >= 0 && $0.free <= $0.total }, "a device has more free memory than it has")
    var gpus: [GPUDevice] = []
    for (index, device) in listed.prefix(3).enumerated() {
        var gpu = GPUDevice(
            name: "gpu.\(index)", uuid: nil, total: device.total, free: device.free, model: device.description,
            backend: device.backend)
        if index > 0 { gpu.pciAddress = "00000000:0\(index):00.0" }
        if index > 1 { gpu.listedName = device.name }
        gpus.append(gpu)
    }
    let match = DeviceMatch(gpus: gpus, listed: listed, addresses: DeviceMatch.addresses(inLog: text))
    _ = match.needsAddresses(for: gpus)
    _ = GPUDevice.environment(for: Array(gpus.suffix(1)), inherited: "2,0")
    guard let found = match.devices(for: gpus) else { return }
    require(found.count == gpus.count, "\(gpus.count) GPUs have become \(found.count) devices")
}

private func printedEstimate(_ text: String) {
    guard let estimate = Estimate(printed: text, context: nil, otherBytes: 0) else { return }
    require(estimate.bytes >= Estimate.driverBytes && estimate.cacheBytes >= 0, "\(estimate) is too small")
}

private func engineOptions(_ arguments: [String]) {
    let settings = LlamaSettings(arguments: arguments, variables: [:])
    require(settings.contextParts >= 1, "the context has \(settings.contextParts) parts")
    require(!(settings.staysOnCPU && settings.asksForGPU), "a model both needs a GPU and stays on the CPU")
    require(settings.sizingArguments.count <= 2 * arguments.count + 2, "the options have multiplied")
    _ = settings.context
}

package import MeshCore
package import Synchronization

/// The random numbers of the engine: the system's, unless the simulation has set a seed.
package struct Chance: RandomNumberGenerator {
    package static let seeded = Mutex<RandomSource?>(nil)

    package func next() -> UInt64 { Self.seeded.withLock { $0?.next() } ?? .random(in: 0 ... .max) }

    package static func shuffled<Element>(_ elements: some Sequence<Element>) -> [Element] {
        var chance = Chance()
        return elements.shuffled(using: &chance)
    }
}

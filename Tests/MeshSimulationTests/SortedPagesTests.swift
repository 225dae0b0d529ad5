import MeshCore
import MeshSimulation
import Testing

@Suite struct SortedPagesTests {
    /// Pages are split while it fills and go while it empties; keys share long beginnings, and some values outgrow a page.
    @Test(arguments: 1...3 as ClosedRange<UInt64>) func agreesWithADictionary(seed: UInt64) {
        var random = RandomSource(seed: seed)
        var (pages, model) = (SortedPages(), [[UInt8]: [UInt8]]())
        for step in 0..<4_000 {
            let key =
                [UInt8](repeating: 1, count: random.below(20))
                + (0..<random.below(3)).map { _ in UInt8(random.below(3)) }
            let size = random.below(50) == 0 ? 5_000 : random.below(200)
            let isRemoval = step / 1_000 % 2 == 1
            let value = isRemoval ? nil : [UInt8](repeating: UInt8(step % 256), count: size)
            #expect(pages[key] == model[key])
            #expect(pages.set(key, value) == model[key])
            model[key] = value
            guard step % 100 == 0 else { continue }
            let sorted = model.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            var scanned: [[UInt8]] = []
            pages.scan(from: key) { found, _ in
                scanned.append(Array(found))
                return true
            }
            #expect(scanned == sorted.map(\.key).filter { !$0.lexicographicallyPrecedes(key) })
            var writer = WireWriter()
            for part in sorted.flatMap({ [$0.key, $0.value] }) { writer.write(bytes: part) }
            #expect(pages.bytes == writer.bytes)
        }
    }
}

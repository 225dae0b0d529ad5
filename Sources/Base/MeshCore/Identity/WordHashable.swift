/// A key of dictionaries that is hashed by two multiplications instead of SipHash: each message looks up several.
///
/// Only for what members of the mesh choose. What a client chooses, it could choose to collide.
public protocol WordHashable: Hashable {
    /// Equal for equal values, and seldom for others.
    var hashWord: UInt64 { get }
}

extension WordHashable {
    /// What `Set` and `Dictionary` call. A standard library that did not would use `hash(into:)`, and only be slower.
    // swift-format-ignore: NoLeadingUnderscores
    @inlinable public func _rawHashValue(seed: Int) -> Int {
        // Each table has its seed, so that filling one in the order of another does not pile keys up.
        let once = (self.hashWord ^ UInt64(truncatingIfNeeded: seed)) &* 0x9E37_79B9_7F4A_7C15
        let twice = (once ^ once >> 32) &* 0xBF58_476D_1CE4_E5B9
        return Int(truncatingIfNeeded: twice ^ twice >> 32)
    }
}

extension NodeID: WordHashable {
    @inlinable public var hashWord: UInt64 { self.high &* 0x94D0_49BB_1331_11EB &+ self.low }
}

extension Partition: WordHashable {
    @inlinable public var hashWord: UInt64 { UInt64(self.index) }
}

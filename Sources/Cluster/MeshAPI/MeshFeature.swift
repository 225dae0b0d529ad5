package import MeshCore
internal import MeshPlacement

/// What a mesh cannot do while it has a member of 0.7.0, which would drop or misread it.
///
/// Code above the mesh asks for a feature, and never for a version.
package enum MeshFeature: Sendable {
    /// The stored fields, log commands and requests between nodes that this release adds.
    case currentFormats
}

extension MeshClient {
    package func supports(_ feature: MeshFeature) -> Bool {
        switch feature {
        case .currentFormats: self.meshVersion >= MeshVersion.current
        }
    }

    /// Refuses a request until the mesh supports the feature.
    ///
    /// - Parameter subject: what was asked for, in the plural, such as "paused queues".
    package func require(_ feature: MeshFeature, for subject: String) throws(MeshError) {
        guard !self.supports(feature) else { return }
        throw MeshError(
            .conflict, "\(subject) need every member at this release",
            hint: "finish the upgrade; 'meshnode members' shows the versions")
    }
}

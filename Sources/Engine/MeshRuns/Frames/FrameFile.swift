/// A file of a run's input, as frames have it. The request `file` returns its bytes.
package struct FrameFile: Codable, Sendable {
    package var name: String
    package var mediaType: String
    package var size: Int

    package init(name: String, mediaType: String, size: Int) {
        self.name = name
        self.mediaType = mediaType
        self.size = size
    }

    private enum CodingKeys: String, CodingKey {
        case name, size
        case mediaType = "media_type"
    }
}

internal import FoundationEssentials
internal import MeshRuns

/// Twelve hexadecimal digits that change when the program does.
///
/// The linker's build ID is a digest of the whole executable, which would take seconds to compute here. Without one, the
/// file's size and time stand in for it.
let executableDigest: String = {
    let path = "/proc/self/exe"
    let start = (try? Data(contentsOf: URL(filePath: path), options: .alwaysMapped)).map { Array($0.prefix(64 << 10)) }
    // An ELF note has the length of its value, its type and its owner before the value.
    let header: [UInt8] = [0, 0, 0, 3, 0, 0, 0] + Array("GNU\0".utf8)
    if let start, let note = start.firstRange(of: header), note.lowerBound > 0 {
        let id = start[note.upperBound...].prefix(Int(start[note.lowerBound - 1]))
        return String(digest("\(Array(id))").prefix(12))
    }
    let files = FileManager.default
    let attributes = try? files.attributesOfItem(atPath: files.destinationOfSymbolicLink(atPath: path))
    let time = (attributes?[.modificationDate] as? Date)?.timeIntervalSince1970 ?? 0
    return String(digest("\(attributes?[.size] ?? 0)", "\(time)").prefix(12))
}()

internal import Glibc

/// The commit that this program was built from.
///
/// The build scripts have the linker write it into an ELF note, so a new commit compiles nothing again.
package enum BuildCommit {
    /// Ends with `-dirty` if files had been changed. Nil if the build did not record it.
    package static let value: String? = {
        let program = unsafe open("/proc/self/exe", O_RDONLY | O_CLOEXEC)
        guard program >= 0 else { return nil }
        defer { close(program) }
        return Self.notes(of: program).lazy.compactMap { note in
            note.firstRange(of: #"{"commit":""#.utf8).map {
                String(decoding: note[$0.upperBound...].prefix { $0 != UInt8(ascii: "\"") }, as: UTF8.self)
            }
        }.first
    }()

    /// The PT_NOTE segments. The offsets are those of `Elf64_Ehdr` and `Elf64_Phdr` in elf(5).
    private static func notes(of program: Int32) -> [[UInt8]] {
        func bytes(at offset: Int, count: Int) -> [UInt8] {
            var bytes = [UInt8](repeating: 0, count: min(count, 4096))
            // The buffer has the size that is given.
            _ = unsafe bytes.withUnsafeMutableBytes { unsafe pread(program, $0.baseAddress, $0.count, offset) }
            return bytes
        }
        func number(at offset: Int, size: Int) -> Int {
            bytes(at: offset, count: size).reversed().reduce(0) { $0 << 8 | Int($1) }
        }
        let headers = (0..<number(at: 56, size: 2)).map { number(at: 32, size: 8) + $0 * number(at: 54, size: 2) }
        return headers.filter { number(at: $0, size: 4) == 4 }.map {
            bytes(at: number(at: $0 + 8, size: 8), count: number(at: $0 + 32, size: 8))
        }
    }
}

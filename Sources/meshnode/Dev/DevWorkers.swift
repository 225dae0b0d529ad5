internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import Subprocess
internal import SystemPackage

/// Runs each Python file of a directory that declares agents, actors or flows as a worker, and restarts them all when
/// any Python file below the directory is saved.
struct DevWorkers: Sendable {
    private struct Source: Equatable {
        var modified: Date?
        var size: UInt64?
    }

    private static let interval = Duration.milliseconds(250)
    private static let entriesMax = 5_000

    let project: String
    /// Workers connect to this node first.
    let node: DevNode

    /// The names of the files that are workers. A script that only calls agents is none.
    var files: [String] {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: self.project)) ?? []
        return names.sorted().filter { name in
            guard name.hasSuffix(".py"), !name.hasPrefix("."), !name.hasPrefix("test_"), name != "conftest.py",
                let data = FileManager.default.contents(atPath: self.project + "/" + name)
            else { return false }
            return String(decoding: data, as: UTF8.self).split(whereSeparator: \.isNewline).contains { line in
                Self.declaresWork(line)
            }
        }
    }

    /// `@mesh.agent` or `@mesh.actor`, whatever the mesh is called, or the marker of a flow.
    private static func declaresWork(_ line: Substring) -> Bool {
        let text = String(line).filter { !$0.isWhitespace }
        guard line.hasPrefix("@") else { return text.hasSuffix("#asya:flow") }
        let decorator: Substring = text.dropFirst().prefix { $0 != "(" && $0 != "#" }
        return decorator == "flow" || [".flow", ".agent", ".actor"].contains { decorator.hasSuffix($0) }
    }

    /// Until the task is cancelled.
    func run() async {
        while !Task.isCancelled, let pipe = try? FileDescriptor.pipe() {
            _ = fcntl(pipe.writeEnd.rawValue, F_SETFD, FD_CLOEXEC)
            let (sources, files) = (self.sources(), self.files)
            await withDiscardingTaskGroup { group in
                // Not cancelled with this task: a worker drains when the pipe closes.
                let workers = files.map { file in Task { await self.supervise(file, input: pipe.readEnd) } }
                while self.sources() == sources, (try? await Task.sleep(for: Self.interval)) != nil {}
                try? pipe.writeEnd.close()
                for worker in workers { group.addTask { await worker.value } }
            }
            try? pipe.readEnd.close()
        }
    }

    /// A worker that exits with an error has said why, and waits for the next save. One that was killed starts again.
    private func supervise(_ file: String, input: FileDescriptor) async {
        let python = PythonWorker.interpreter(in: self.project)
        while !Self.isClosed(input) {
            printLine(printable("running \(file)"))
            let status = try? await Subprocess.run(
                self.configuration(python, file), input: .fileDescriptor(input, closeAfterSpawningProcess: false),
                output: .fileDescriptor(.standardOutput, closeAfterSpawningProcess: false),
                error: .fileDescriptor(.standardError, closeAfterSpawningProcess: false)
            ).terminationStatus
            guard !Self.isClosed(input) else { return }
            switch status {
            case nil:
                return printLine(
                    printable("cannot run \(python); install Python 3.10 or later, or set MESHNODE_PYTHON"))
            case .exited(let code): return printLine(printable("\(file) exited with \(code); save it to run it again"))
            case .signaled(let signal): printLine(printable("\(file) was killed by signal \(signal)"))
            }
            try? await Task.sleep(for: .seconds(1))
        }
    }

    private func configuration(_ python: String, _ file: String) -> Subprocess.Configuration {
        var options = PlatformOptions()
        // Ctrl-C is for this process only.
        options.createSession = true
        // A cached module is trusted if its source has the same size and was saved in the same second.
        let environment: [Environment.Key: String?] = [
            "MESHNODE_DATA": self.node.directory, "MESHNODE_NODE": nil,
            "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1", "PWD": self.project,
        ]
        return Subprocess.Configuration(
            executable: python.contains("/") ? .path(FilePath(python)) : .name(python),
            arguments: Arguments(PythonWorker.arguments([file], stopsWithInput: true)),
            environment: .inherit.updating(environment), workingDirectory: FilePath(self.project),
            platformOptions: options)
    }

    private func sources() -> [String: Source] {
        var (sources, directories, count) = ([String: Source](), [self.project][...], 0)
        while count < Self.entriesMax, let directory = directories.popFirst() {
            let names = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
            guard !names.contains("pyvenv.cfg") else { continue }
            count += names.count
            for name in names.sorted() where !name.hasPrefix(".") && (name.hasSuffix(".py") || !name.contains(".")) {
                let path = directory + "/" + name
                guard let attributes = try? FileManager.default.attributesOfItem(atPath: path) else { continue }
                if name.hasSuffix(".py") {
                    sources[path] = Source(
                        modified: attributes[.modificationDate] as? Date, size: attributes[.size] as? UInt64)
                } else if attributes[.type] as? FileAttributeType == .typeDirectory, name != "node_modules" {
                    directories.append(path)
                }
            }
        }
        return sources
    }

    private static func isClosed(_ input: FileDescriptor) -> Bool {
        var entry = pollfd(fd: input.rawValue, events: Int16(POLLIN), revents: 0)
        // The pointer is valid for the length of the call.
        return unsafe poll(&entry, 1, 0) > 0
    }
}

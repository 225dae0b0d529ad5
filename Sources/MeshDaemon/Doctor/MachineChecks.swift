internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshTransport

typealias Finding = DoctorView.Finding

/// What a node needs of its machine, before it runs and while it does. Blocks: the disk is measured.
struct MachineChecks {
    let directory: String
    /// Descriptors that this process holds; 0 where it is not the daemon.
    var openFiles = 0

    func findings() -> [Finding] {
        let disk = DiskChecks(directory: self.existingDirectory)
        return self.directoryFindings() + disk.findings() + self.limits() + self.clock()
            + CrashFiles(directory: self.directory).findings
    }

    /// Before the first start: where the directory will be made.
    private var existingDirectory: String {
        var path = self.directory
        while !path.isEmpty, unsafe access(path, F_OK) != 0 { path = path.upToLastSlash }
        return path.isEmpty ? "/" : path
    }

    // MARK: directory

    private func directoryFindings() -> [Finding] {
        var status = stat()
        guard unsafe stat(self.directory, &status) == 0 else {
            guard unsafe stat(self.existingDirectory, &status) == 0, status.st_mode & S_IFMT == S_IFDIR,
                unsafe access(self.existingDirectory, W_OK | X_OK) == 0
            else {
                return [
                    Finding(
                        .problem, "folder", self.directory,
                        "it cannot be created in \(self.existingDirectory)",
                        fix: "create it as root and chown it to the daemon's user, or choose another with --data")
                ]
            }
            return [Finding(.fine, "folder", self.directory, "does not exist yet; the first start creates it")]
        }
        var findings: [Finding] = []
        if unsafe access(self.directory, R_OK | W_OK | X_OK) != 0 {
            findings.append(
                Finding(
                    .problem, "folder", self.directory, "this user cannot write there",
                    fix: "chown -R it to the user of the daemon"))
        }
        // The container image's volume is sticky and open, so that any user id can start in it.
        let isImageVolume = self.directory == "/data" && status.st_mode & 0o1777 == 0o1777
        if status.st_mode & 0o077 != 0, !isImageVolume {
            findings.append(
                Finding(
                    .warning, "folder", self.directory,
                    "other users can access it (mode \(octal(status.st_mode)))",
                    fix: "chmod 700 \(self.directory)"))
        }
        findings += ["node.key", "keyring", "mesh.token", "admin.token", "api.sock"].compactMap(self.openToOthers)
        let fine = isImageVolume ? "only their owner can access its secrets" : "only its owner can access it"
        return findings.isEmpty ? [Finding(.fine, "folder", self.directory, fine)] : findings
    }

    private func openToOthers(_ name: String) -> Finding? {
        let path = self.directory + "/" + name
        var status = stat()
        guard unsafe stat(path, &status) == 0, status.st_mode & 0o077 != 0 else { return nil }
        return Finding(
            .problem, "folder", path, "holds a secret, and other users can access it (mode \(octal(status.st_mode)))",
            fix: "chmod 600 \(path), and rotate the keys if somebody may have read it")
    }

    // MARK: limits

    /// Files of the database, clients, workers' pipes and the streams of a few hundred members.
    private static let openFilesMin: UInt = 1024
    private static let openFilesGood: UInt = 4096
    /// A handful of pages for each key.
    private static let lockedMin: UInt = 1 << 20
    /// RLIMIT_MEMLOCK, which Swift's Glibc module does not show.
    private static let lockedMemory = __rlimit_resource_t(8)

    private func limits() -> [Finding] {
        var files = rlimit()
        var locked = rlimit()
        guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &files) == 0,
            unsafe getrlimit(Self.lockedMemory, &locked) == 0
        else { return [] }
        let fix = "LimitNOFILE= in the unit, or ulimit -n"
        let filesFinding =
            if files.rlim_max < Self.openFilesMin {
                Finding(
                    .problem, "limits", "open files",
                    "the limit is \(files.rlim_max), and at least \(Self.openFilesMin) are required",
                    fix: "raise it: \(fix)")
            } else if UInt(self.openFiles) > files.rlim_cur / 10 * 8 {
                Finding(
                    .problem, "limits", "open files", "\(self.openFiles) of \(files.rlim_cur) are in use",
                    fix: "raise it: \(fix)")
            } else if files.rlim_max < Self.openFilesGood {
                Finding(
                    .warning, "limits", "open files",
                    "a limit of \(files.rlim_max) is low for a node with many clients or members",
                    fix: "allow \(Self.openFilesGood) or more: \(fix)")
            } else {
                Finding(.fine, "limits", "open files", "\(files.rlim_max) are allowed")
            }
        let lockedFinding =
            locked.rlim_cur < Self.lockedMin
            ? Finding(
                .warning, "limits", "locked memory",
                "the limit is \(locked.rlim_cur >> 10) KiB: keys may be written to swap",
                fix: "allow 8 MiB: LimitMEMLOCK=8M in the unit, or ulimit -l")
            : Finding(.fine, "limits", "locked memory", "enough for the keys")
        return [filesFinding, lockedFinding]
    }

    // MARK: clock

    private func clock() -> [Finding] {
        switch clockIsSynchronised() {
        case nil: return [Finding(.fine, "clock", "kernel", "not permitted to check whether the clock is synchronised")]
        case false:
            return [
                Finding(
                    .warning, "clock", "kernel", "the clock is not synchronised",
                    fix: "run chrony or systemd-timesyncd; in a container or a guest, on its host")
            ]
        case true: return [Finding(.fine, "clock", "kernel", "synchronised")]
        }
    }
}

func octal(_ mode: mode_t) -> String { String(mode & 0o7777, radix: 8) }

extension String {
    var upToLastSlash: String { self.lastIndex(of: "/").map { String(self[..<$0]) } ?? "" }
}

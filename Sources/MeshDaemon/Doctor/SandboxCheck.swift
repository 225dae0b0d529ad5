internal import MeshAPI
internal import MeshAgents
internal import MeshSandbox

/// Whether the node can confine a program.
enum SandboxCheck {
    private static let generalFix = """
        install bubblewrap, python3 and libseccomp2, and allow user namespaces: under systemd with the drop-in \
        sandbox.conf, and in a container as docs/reference/sandbox.md says
        """
    private static let versionFix = """
        this bubblewrap is too old, as Ubuntu 22.04's 0.6.1 is; install 0.8 or later, from its source or from \
        conda-forge, as /usr/local/bin/bwrap
        """
    private static let appArmorFix = """
        AppArmor restricts user namespaces here, as on Ubuntu 24.04; load the profile meshnode: \
        cp /usr/share/meshnode/apparmor/meshnode /etc/apparmor.d/ && apparmor_parser -r /etc/apparmor.d/meshnode, and \
        restart the node. Outside the Debian package, see docs/reference/sandbox.md; Ubuntu's profile \
        bwrap-userns-restrict also serves
        """
    private static let procFix = """
        uncover the node's own /proc: in Docker with --security-opt systempaths=unconfined, in the chart with \
        sandbox.proc, and under systemd with this version's sandbox.conf
        """

    /// Overlays can be tried only in the data directory of a running node.
    static func findings() async -> [Finding] {
        let obstacle = await Sandbox.obstacle(in: TreeCache.ofNode)
        var findings = [self.finding(for: obstacle)]
        guard obstacle == nil else { return findings }
        if let trees = TreeCache.ofNode { findings.append(self.overlays(obstacle: await trees.obstacleToOverlays())) }
        return findings + [self.images]
    }

    private static var images: Finding {
        guard TreeCache.ofNode?.forbidsPrograms != true else {
            return Finding(
                .warning, "images", "data directory",
                "is mounted noexec, so a sandbox can start no program of an image or of its workspace",
                fix: "mount it without noexec")
        }
        let missing = ImagePull.missingPrograms
        guard !missing.isEmpty else { return Finding(.fine, "images", "skopeo and umoci", "are installed") }
        return Finding(
            .warning, "images", missing.joined(separator: " and "),
            (missing.count == 1 ? "is" : "are") + " missing, so a sandbox with an image cannot start",
            fix: "apt install " + missing.joined(separator: " "))
    }

    private static func overlays(obstacle: String?) -> Finding {
        guard let obstacle else { return Finding(.fine, "overlays", "data directory", "can have overlays") }
        return Finding(
            .warning, "overlays", "data directory",
            "cannot have overlays, so each session copies its whole base even with 'overlay': \(obstacle)",
            fix: "put it on ext4 or XFS, in a container as a volume, and let the daemon create user namespaces")
    }

    private static func finding(for obstacle: String?) -> Finding {
        guard let reason = obstacle else {
            guard Sandbox.hasProc == false else {
                return Finding(.fine, "sandbox", "bubblewrap", "has confined a program")
            }
            return Finding(
                .warning, "sandbox", "bubblewrap",
                "has confined a program, but the host forbids it /proc, without which Cargo, Go, Java, Chromium and "
                    + "other programs do not start", fix: self.procFix)
        }
        return Finding(
            .warning, "sandbox", "bubblewrap", "run_code and tools with a sandbox are refused, because \(reason)",
            fix: self.fix(for: reason))
    }

    private static func fix(for reason: String) -> String {
        if reason.contains("bwrap: Unknown option") { return self.versionFix }
        return self.appArmorRestrictsNamespaces ? self.generalFix + ". " + self.appArmorFix : self.generalFix
    }

    private static var appArmorRestrictsNamespaces: Bool {
        let setting = try? FileIO.read("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", limit: 16)
        return setting?.first == UInt8(ascii: "1")
    }
}

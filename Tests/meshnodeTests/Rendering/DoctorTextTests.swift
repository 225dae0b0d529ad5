import MeshAPI
import Testing

@testable import MeshDaemon
@testable import meshnode

@Suite("Findings as text")
struct DoctorTextTests {
    @Test("findings come worst first, and each has its mend in the next line")
    func text() {
        let view = DoctorView(
            node: "alpha", running: true,
            findings: [
                Finding(.fine, "disk", "/data", "9 GiB are free"),
                Finding(.problem, "udp", "beta\u{1B}[2J", "is blocked", fix: "open the port"),
                Finding(.warning, "clock", "kernel", "is off", fix: "set it"),
            ])
        #expect(
            DoctorText.text(view, color: false) == """
                alpha: 1 problem, 1 warning
                problem  udp      beta?[2J: is blocked
                                  fix: open the port
                warning  clock    kernel: is off
                                  fix: set it
                fine     disk     /data: 9 GiB are free
                """)
    }
}

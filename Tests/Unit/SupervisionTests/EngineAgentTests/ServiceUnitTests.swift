import FoundationEssentials
import HoldfastTestSupport
import Testing

@testable import EngineAgent

@Test("the controller's unit has the text of all agents")
func controllerUnit() throws {
    let unit = ServiceUnit(
        heading: [
            "Description=Holdfast controller %i",
            "Documentation=man:holdfastd(8) file:/usr/share/doc/holdfast/docs/cluster/operations.md",
            "# Without its file system, the controller would join the others as if it had lost its disk.",
            "RequiresMountsFor=/var/lib/holdfast/%i/data",
        ],
        runCommand: "/usr/bin/holdfastd run --config /var/lib/holdfast/%i/holdfastd.json",
        reloadCommand:
            "/bin/sh -c '/usr/bin/holdfastd reload --config /var/lib/holdfast/%i/holdfastd.json; status=$$?; [ $$status != 78 ] || kill -HUP $$MAINPID; /usr/bin/holdfastd check --config /var/lib/holdfast/%i/holdfastd.json && exit $$status'",
        settings: [
            "# With invalid settings, the command cannot find the controller. The signal makes the controller report them.",
            "# The check in the reload shows whether a restart would succeed. After an upgrade, it is that of the new release.",
            "User=holdfast", "# A core dump contains the private key, and delays the restart.", "LimitCORE=0",
            "StateDirectory=holdfast/%i",
        ]
    )
    #expect(try Project.text("Packaging/systemd/holdfastd@.service") == unit.text)
}

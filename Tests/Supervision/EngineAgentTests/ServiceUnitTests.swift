import FoundationEssentials
import Testing

@testable import EngineAgent

@Test("the controller's unit has the text of all agents")
func controllerUnit() throws {
    let unit = ServiceUnit(
        heading: [
            "Description=Holdfast controller %i",
            "Documentation=man:holdfastd(8) file:/usr/share/doc/holdfast/docs/cluster/operations.md",
        ],
        runCommand: "/usr/bin/holdfastd run --config /var/lib/holdfast/%i/holdfastd.json",
        checkCommand: "/usr/bin/holdfastd check --config /var/lib/holdfast/%i/holdfastd.json",
        settings: [
            "User=holdfast", "# A core dump contains the private key, and delays the restart.", "LimitCORE=0",
            "StateDirectory=holdfast/%i",
        ]
    )
    let file = URL(filePath: #filePath).appending(path: "../../../../Packaging/systemd/holdfastd@.service").standardized
    #expect(try String(contentsOf: file, encoding: .utf8) == unit.text)
}

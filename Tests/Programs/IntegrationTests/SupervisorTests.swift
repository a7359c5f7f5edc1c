import Testing

/// Tests the package `holdfast-agent` with the scripts in `Tests/Programs/Stacks`. Each begins with the behaviour that it checks.
@Suite(.serialized, .enabled { await canCreateNamespaces() }) struct SupervisorTests {
    @Test(
        "a stack behaves as its script describes",
        arguments: [
            "example", "commands", "output", "container", "keys", "journal", "units", "leases", "private-pids",
            "interrupted-job",
        ]
    )
    func script(name: String) async throws {
        try await Container.run(
            ["prepare", name].map { try Project.text("Tests/Programs/Stacks/\($0).sh") }.joined(),
            files: ["Examples/Stack/holdfast.yaml", "Examples/Stack/web.py"]
        )
    }
}

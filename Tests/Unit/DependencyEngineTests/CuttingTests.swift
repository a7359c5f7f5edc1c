import Testing

@testable import DependencyEngine

@Test("a cut graph has the named workers, and all their inputs in their scopes and groups")
func cutting() throws {
    let graph = Graph {
        declare("database")
        declare("cache", deferred: ["server"])
        declare("route", joins: ["routes"])
        declare("server", optional: ["cache"], after: ["missing"], collects: ["routes"])
        for tenant in ["north", "northwest"] {
            Graph(prefix: tenant) { [declare("database"), declare("mailer", needs: ["database"]), declare("idle")] }
        }
    }
    #expect(try graph.only("server").names == ["cache", "route", "server"])
    #expect(try graph.only("north/mailer", "database").names == ["database", "north/database", "north/mailer"])
    #expect(try graph.only("north").names == ["north/database", "north/mailer", "north/idle"])
    #expect(throws: EngineError.self) { try graph.only("missing") }
}

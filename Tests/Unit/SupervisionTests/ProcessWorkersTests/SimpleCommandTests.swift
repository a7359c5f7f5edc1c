import Testing

@testable import ProcessWorkers

@Suite struct SimpleCommandTests {
    /// In each command, `^` marks the position at which `exec` must be inserted.
    @Test(
        "one simple command replaces its shell",
        arguments: [
            "^server", "  ^./server --port ${PORT:-80} # a; b\n", #"A=1 B="x; y" ^server 'a | b' \; "$C""#,
            "^server >log 2>&1 </dev/null", "2>&1 > log A=1 ^server", "^$(pg_config --bindir)/postgres -h ''",
            "A=1 \\\n ^server \\\n --flag",
        ]
    )
    func simple(line: String) {
        #expect(SimpleCommand(line.replacing("^", with: ""))?.lineWithExec == line.replacing("^", with: "exec "))
    }

    @Test(
        "any other line stays as it is",
        arguments: [
            "", "A=1", "# server", "a; b", "a && b", "a | b", "a &", "a &>log", "a\nb", "a # b\nc", "(a)", "{ a }",
            "! a", "exit 3",
            "A=1 exec a", ">log exit", ". ./a", "'eval' a", "a `b`", "a $(b ')'); c", "a 'b", #"a "b"#, #"a $'\''; b'"#,
            "-a",
            "a <<END\nb\nEND",
        ]
    )
    func other(line: String) { #expect(SimpleCommand(line) == nil) }

    @Test("the executable is known unless the shell determines it")
    func executable() {
        let lines = ["A=1 ./server $B", "$HOME/server", "~/server", "PATH=bin server"]
        #expect(lines.map { SimpleCommand($0)?.executable } == ["./server", nil, nil, nil])
    }
}

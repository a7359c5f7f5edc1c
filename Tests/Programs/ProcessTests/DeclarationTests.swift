import HoldfastTestSupport
import Testing

@testable import Harness

@Suite(.slow, .serialized, .timeLimit(.minutes(10))) struct DeclarationTests {
    private static let uuid = "11111111-1111-4111-8111-111111111111"

    /// Each row has a command and variants of it. A variant replaces the text `old` with `new`, and `expected` is a
    /// pattern for its exit status and output.
    private static let table: [(command: String, changes: [(old: String, new: String, expected: String)])] = [
        (
            "holdfastd bootstrap --directory new --controller 1=a:1 --fault-injection --tokens-above 5",
            [
                ("new", "other", "0 export.*other"), ("1=", "2=", "1 .*1=a:1"), ("a:1", "b:1", "1 .*1=a:1"),
                ("a:1", "a:1,a:2", "1 .*a:1,a:101"),
                ("--fault-injection", "", "1 .*with --fault-injection"), ("5", "6", "0 .*unchanged"),
                ("5", "4000000000000000", "1 .*--tokens-above"),
            ]
        ),
        (
            "holdfast model add red --uuid \(uuid)",
            [("red", "blue", "1 .*red has the UUID"), ("-4111", "-4222", "1 .*\(uuid)")]
        ),
        ("holdfast model add blue", [("blue", "green", "0 changed")]),
        (
            "holdfast account add a --role user --model red --model blue --token-file one",
            [
                ("user", "operator", "1 .*another role"), ("--model red", "", "1 .*default model (red)"),
                ("--model red --model blue", "", "1 .*default model"),
                ("blue", "green", "1 .*other models"), ("one", "two", "1 .*another token"),
                ("one", "one --save empty", "0 .*wrote"),
            ]
        ),
        (
            "holdfast account add b --role user --model red --save b.json",
            [
                ("red", "blue", "1 .*default model red"), ("b.json", "c.json", "1 .*another token"),
                ("b.json", "empty", "1 .*another account"),
            ]
        ),
        (
            "holdfast account add db/0 --role agent --model red --save db.json",
            [("red", "blue", "1 .*default model red")]
        ),
        (
            "holdfast account rotate b --token-file two --save b.json",
            [("two", "three", "0 .*wrote"), ("b.json", "c.json", "0 .*wrote")]
        ),
        ("holdfast model grant blue b", [("blue", "green", "0 changed"), ("blue", "none", "[1-9].*none")]),
        (
            "holdfast model revoke blue b",
            [("blue", "red", "64 .*default model"), ("blue", "none", "0 unchanged.*none")]
        ),
        ("holdfast account remove db/0:red", [(":red", ":blue", "0 unchanged")]),
        ("holdfast model remove green", [("green", "blue", "0 changed")]),
    ]

    @Test("a repeated declaration changes nothing, and one with another option applies it or names the difference")
    func options() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                "for name in one two three; do openssl rand -hex 32 >$name; done; install -m 640 /dev/null empty"
            )
            for (command, changes) in Self.table {
                let checks = changes.map {
                    "result \(command.replacing($0.old, with: $0.new)) | grep '^\($0.expected)'"
                }
                try await shell.expect(
                    """
                    result() { local status=0; "$@" &>said || status=$?; echo $status $(<said); }
                    \(command)
                    result \(command) | grep '^0 .*unchanged'
                    \(checks.joined(separator: "\n"))
                    """
                )
            }
        }
    }

    @Test("a saved file works after its model was created again")
    func savedFile() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                openssl rand -hex 32 >token
                for n in 1 2; do
                    holdfast model add red
                    holdfast account add a --role user --model red --token-file token --save a.json
                    HOLDFAST_CONFIG=a.json holdfast lease run db -- true
                    holdfast account remove a
                    holdfast model remove red
                done
                """
            )
        }
    }
}

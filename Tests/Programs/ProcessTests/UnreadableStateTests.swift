import HoldfastTestSupport
import Testing

@testable import Harness

@Test(
    "an agent that cannot read its state starts no program by itself, and leaves the file alone",
    .slow,
    arguments: ["truncate -s 9 state/faults.json", ": >state/faults.json", "rm state/faults.json; mkdir $_"]
)
func unreadableState(damage: String) async throws {
    try await Shell.with { shell in
        try await shell.expect(
            """
            echo 'web: work web' >holdfast.yaml
            start() { holdfast-agent --state state 2>log & agent=$!; await 'holdfast-agent why web'; }
            trap 'kill $agent; cat log' EXIT
            start
            holdfast-agent stop web
            kill $agent; wait $agent
            rm -f web; \(damage)
            before=$(stat -c '%i %s' state/faults.json)
            start
            holdfast-agent why web | grep 'may have been stopped on request: repair or delete .*faults.json'
            grep 'cannot read .*faults.json' log
            [ ! -e web ]
            fails 1 holdfast-agent start web
            await '[ -e web ]'
            await "grep 'cannot save the change' log"
            [ "$(stat -c '%i %s' state/faults.json)" = "$before" ]
            """
        )
    }
}

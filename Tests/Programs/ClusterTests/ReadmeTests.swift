import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

@Suite struct ReadmeTests {
    @Test("the tour of the README shows a growing backoff, while the API server and a lease survive")
    func tour() async throws {
        let readme = try Project.text("README.md")
        #expect(readme.split(whereSeparator: \.isWhitespace).count < 1_300)
        let commands = readme.split(separator: "\n").filter { $0.hasPrefix("$ ") }.map { $0.dropFirst(2) }
        try #require(commands.count == 6)
        try await Shell.with(size: 3) { shell in
            try await shell.expect(
                """
                ln -s . run
                # A pause in the tour waits for Raft's restart, which can take longer on a busy machine.
                await_raft() { await 'holdfast engine why raft --controller 1 | grep "^raft: ready"'; }
                sleep() { case $1 in [1-9]) await_raft ;; *) command sleep $1 ;; esac; }
                \(commands[0]) >timeline
                [ "$(grep -oP '^. \\K(operation-hub|raft)(?= )' timeline | xargs)" = 'operation-hub raft' ]
                \(commands[1])
                trap "kill $!" EXIT
                await 'holdfast lease check demo | grep "held by"'
                \(commands[2]) >why
                grep -E '^raft: backing-off: attempt 4|^raft: stopping|^raft-forwarder: ready' why
                await_raft
                \(commands[3]) >delays
                [ $(wc -l <delays) = 3 ]
                sort --check --key 4n delays
                \(commands[4]) >report
                grep -E '^apiserver +ready +1 +0' report
                grep -E '^raft +ready +4 +3' report
                \(commands[5]) >history
                [ "$(awk '{ print $NF }' history | xargs)" = 'STATE held' ]
                """
            )
        }
    }

    @Test("the first agent of the README greets, and stops normally")
    func firstAgent() async throws {
        #expect(try Project.text("README.md").contains(Project.text("Tests/Support/Executables/hello/Hello.swift")))
        try await Shell.with { shell in
            try await shell.expect(
                """
                printf world >name.txt
                XDG_RUNTIME_DIR=$PWD \(program("holdfast-hello").path) 2>log &
                await 'grep "Hello, world" log'
                kill $!
                wait $!
                """
            )
        }
    }
}

import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests what can happen to a host in the course of years.
@Suite(.slow) struct OldHostTests {
    /// Stops the controller after it has granted a lease, and runs a script that can `start` and `stop` it again.
    private func expect(_ script: String) async throws {
        let library = "\(Project.root.path)/Tests/Support/Preload/old_disk.c"
        try await Shell.with { shell in
            try await shell.expect("holdfast lease claim db --holder a --for 1h")
            try await shell.cluster.kill9(1)
            try await shell.expect(
                """
                cc -shared -fPIC -o disk.so \(library)
                controller() { LD_PRELOAD=$PWD/disk.so exec holdfastd "$@" --config 1/holdfastd.json; }
                start() { controller run 2>log & pid=$!; }
                serves() { await 'holdfast lease check db --format json | grep holder'; }
                stop() { kill $pid; wait $pid; }
                trap 'kill $pid || true; cat log' EXIT
                \(script)
                """
            )
        }
    }

    @Test(
        "a failed read is no damage, and the controller continues when the disk works again",
        arguments: ["raft.db", "raft.db-wal", "raft.db.count"]
    )
    func failedRead(file: String) async throws {
        try await self.expect(
            """
            ln -s \(file) failing
            if (controller check --data) 2>errors; then false; fi
            grep 'check the disk' errors
            start
            await "grep -E 'cannot be read or written|is damaged' log"
            fails 1 grep damaged errors log
            rm failing
            serves
            """
        )
    }

    @Test("the log stays the original when the kernel ceases or begins to report creation times")
    func creationTimes() async throws {
        try await self.expect(
            """
            touch old-kernel
            (controller check --data)
            start; serves; stop
            rm old-kernel
            (controller check --data)
            cp 1/data/raft.db copy; mv copy 1/data/raft.db
            if (controller check --data) 2>errors; then false; fi
            grep 'is a copy' errors
            """
        )
    }
}

import Glibc

/// Prints the seeds of the running simulations when the process crashes, so that these simulations can be repeated. A
/// bug in libraft, the C library that implements Raft, can cause such a crash.
enum CrashReport {
    /// The seeds of the running simulations. Unused elements are 0. The signal handler reads them without a lock, so it
    /// may also print the seed of a simulation that has already ended.
    private nonisolated(unsafe) static let slots = {
        let slots = UnsafeMutablePointer<UInt64>.allocate(capacity: 64)
        slots.initialize(repeating: 0, count: 64)
        return slots
    }()

    /// Runs `body`. If the process crashes before `body` returns, the report contains `seed`.
    ///
    /// Seeds that differ by a multiple of 64 use the same element of `slots`. If such simulations run at the same time,
    /// seeds can be missing from the report.
    static func running<Value>(_ seed: UInt64, _ body: () -> Value) -> Value {
        let slot = Int(seed % 64)
        self.slots[slot] = seed
        defer { self.slots[slot] = 0 }
        return body()
    }

    /// Installs the signal handler.
    static func install() {
        _ = self.slots
        for number in [SIGSEGV, SIGBUS, SIGILL, SIGABRT, SIGTRAP, SIGFPE] {
            signal(number) { number in
                CrashReport.report()
                // End the process with the same signal.
                signal(number, SIG_DFL)
                raise(number)
            }
        }
    }

    /// Prints the report. It uses only `write(2)`, because other functions could wait for a lock that the interrupted
    /// code holds.
    private static func report() {
        self.put("simulate: crashed; repeat with --seed and one of:")
        for slot in 0..<64 where self.slots[slot] != 0 {
            self.put(" ")
            self.put(self.slots[slot])
        }
        self.put("\n")
    }

    private static func put(_ text: StaticString) { _ = write(2, text.utf8Start, text.utf8CodeUnitCount) }

    private static func put(_ number: UInt64) {
        var divisor: UInt64 = 1
        while number / divisor >= 10 { divisor *= 10 }
        while divisor > 0 {
            var digit = UInt8(48 + number / divisor % 10)
            _ = write(2, &digit, 1)
            divisor /= 10
        }
    }
}

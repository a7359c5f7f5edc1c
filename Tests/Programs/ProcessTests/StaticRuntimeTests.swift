import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

@Suite(.slow) struct StaticRuntimeTests {
    // Our debug builds have the shared runtime, so this test links a small program as a release build does.
    @Test("a program that was started through the PATH runs no file of the current directory when it crashes")
    func backtraceProgram() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                PATH=$PWD/installed:'\(ProcessInfo.processInfo.environment["PATH"] ?? "")'
                mkdir installed shared
                echo 'import Glibc; print(CommandLine.arguments); fflush(nil); raise(SIGSEGV)' >main.swift
                clang -c -fPIC '\(Project.root.path)/Sources/C/HoldfastCProcess/RuntimePath.c'
                swiftc -static-stdlib -o installed/unprotected main.swift
                swiftc -static-stdlib -o installed/protected main.swift RuntimePath.o
                cd shared
                printf '#!/bin/sh\\n: >ran\\n' | install /dev/stdin swift-backtrace
                ulimit -c 0
                fails 139 protected >arguments
                [ ! -e ran ]
                grep -F '["protected"]' arguments
                # If this fails, a newer runtime may no longer need the protection.
                unprotected || true
                [ -e ran ]
                """
            )
        }
    }
}

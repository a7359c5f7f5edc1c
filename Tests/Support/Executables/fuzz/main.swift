// The program of `make test ONLY=fuzz`. It passes its arguments to libFuzzer, which is linked only in that build.

#if FUZZING
    import Glibc
    import HoldfastFuzzTargets

    @_silgen_name("LLVMFuzzerRunDriver")
    func runDriver(
        _ count: UnsafeMutablePointer<Int32>,
        _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>>,
        _ test: @convention(c) (UnsafePointer<UInt8>?, Int) -> Int32
    ) -> Int32

    /// Called by libFuzzer with one input. Passes the input to the fuzz target that the environment variable
    /// `FUZZ_TARGET` names.
    @_cdecl("LLVMFuzzerTestOneInput")
    public func testOneInput(_ bytes: UnsafePointer<UInt8>?, _ count: Int) -> Int32 {
        let name = getenv("FUZZ_TARGET").map { String(cString: $0) } ?? ""
        guard let target = FuzzTarget(rawValue: name) else {
            fatalError("FUZZ_TARGET must be one of \(FuzzTarget.allCases)")
        }
        target.run(Array(UnsafeBufferPointer(start: bytes, count: count)))
        return 0
    }

    var (count, arguments) = (CommandLine.argc, CommandLine.unsafeArgv)
    exit(runDriver(&count, &arguments, testOneInput))
#endif

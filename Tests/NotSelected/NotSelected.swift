// This is the package's only test target if the real ones are not selected; see Package.swift.
#error("run the tests with 'make test', or with 'make setup && HOLDFAST_STRICT=1 swift test'")

// This is the package's only test target if the real ones are not selected; see Package.swift.
#error("run the tests with 'make test'; CONTRIBUTING.md shows how to run one suite")

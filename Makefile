# The commands for users and developers. Each command first installs the system packages that it needs. See README.md.

SWIFT_RELEASE := swift build -c release
SEEDS ?= 300
ROUNDS ?= 200
ONLY ?=
DURATION ?= 60
RUNS ?= 10
PREVIOUS ?= HEAD~1
# The number of comments that Scripts/lint-english accepts. Never raise it.
UNCLEAR_COMMENTS := 5
FORMATTED := Package.swift Sources manifolds Tests Benchmarks Examples Scripts/*.swift

# `swift test` runs all tests in one process. Those that compute for a long time run separately, so that they do not
# delay tests with sockets.
COMPUTING := ^(ConsensusTests|LeasesTests|LeaseQueueTests|LogStoreTests|SimulationTests|FuzzingTests)[.]
PROCESSES := ^IntegrationTests[.]
# Swift Testing otherwise starts all tests at once, and the time-outs of a test expire while it waits for a thread.
FEW_AT_ONCE := SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=6
# Debian's own Python, which has the package python3-selenium.
BROWSER_PYTHON := /usr/bin/python3 -B

.PHONY: bench-blocked bench-members screenshots bench-dashboard deb image test-debian test-upgrade plugin-sdk setup build run clean-run test examples docs lint simulate faults bench bench-juju bench-api bench-peers fuzz format

setup:
	@Scripts/setup $(filter test faults bench-api bench-peers bench-dashboard screenshots deb image test-debian,$(MAKECMDGOALS))

clean-run:
	rm -rf run

ifeq ($(HOLDFAST_SETUP),print)

# Only print what the setup would do.
build run test simulate faults bench bench-juju bench-api bench-blocked bench-members bench-peers bench-dashboard screenshots fuzz docs examples plugin-sdk deb image test-debian test-upgrade: setup

else

# SwiftPM can build only one target in a call. This target depends on the two programs that a cluster needs.
run: setup
	$(SWIFT_RELEASE) --target ClusterPrograms
	@Scripts/run-cluster

build: setup
	$(SWIFT_RELEASE) --target ClusterPrograms
	$(SWIFT_RELEASE) --product leaseclaimer

deb: setup
	$(SWIFT_RELEASE) --target ClusterPrograms
	$(SWIFT_RELEASE) --product generate-manual
	Scripts/deb .build/release holdfast.deb

image: deb
	Scripts/image holdfast.deb holdfast-image.tar

# Tests the package and the image on new installations of Debian. `make test` tests only a debug build, and only on this system.
test-debian: image
	swift build --build-tests
	Scripts/test-debian holdfast.deb holdfast-image.tar

# Tests an upgrade from the commit PREVIOUS, and the downgrade to it.
test-upgrade: setup
	Scripts/test-upgrade $(PREVIOUS)

plugin-sdk: build
	@Scripts/plugin-sdk --build .build/release --output plugin-sdk

simulate: setup
	$(SWIFT_RELEASE) --product simulate
	.build/release/simulate --seeds $(SEEDS) --virtual-seconds 60
	.build/release/simulate --seeds $(SEEDS) --virtual-seconds 60 --programs
	.build/release/simulate --seeds $(SEEDS) --virtual-seconds 30 --members

# Runs `holdfast lease run` with random faults, and checks that no two commands overlap.
faults: build
	Scripts/lease-run-faults --rounds $(ROUNDS)

test: setup lint
	swift build --build-tests
	swift build --product generate-manual
	@Scripts/test-alerts
	@Scripts/install-juju-clients
	@Scripts/test-compiler-messages
	swift test --skip-build --filter '$(COMPUTING)'
	$(FEW_AT_ONCE) swift test --skip-build --skip '$(COMPUTING)' --skip '$(PROCESSES)'
	swift test --skip-build --filter '$(PROCESSES)'
	$(BROWSER_PYTHON) -m unittest discover --verbose --start-directory Tests/Agent/Dashboard
	@$(MAKE) --no-print-directory simulate
	@$(MAKE) --no-print-directory docs examples

# The documentation as a website. See Scripts/docs.
docs: setup
	@Scripts/docs

# Builds all packages in Examples/ and runs their tests. Before that, runs a new package that depends on the engine by
# URL and version.
examples: setup
	@Scripts/test-consumer
	swift build --product holdfastd
	@for package in Examples/*/Package.swift; do Scripts/example "$$package" || exit 1; done

# The benchmarks also need the other programs, which are dependencies of their target. Some of them open thousands of
# connections.
bench: setup
	$(SWIFT_RELEASE) --product benchmarks
	ulimit -n $$(ulimit -Hn) && .build/release/benchmarks measure $(if $(ONLY),--only $(ONLY))

# Runs Juju's published experiments and writes docs/juju-experiments.html. MINUTES= limits the time. QUICK=1 runs a
# short test.
bench-juju: setup
	$(SWIFT_RELEASE) --product benchmarks
	.build/release/benchmarks juju $(if $(MINUTES),--minutes $(MINUTES)) $(if $(QUICK),--quick --output run/juju/quick.html)

# Compares Holdfast with etcd, in RUNS alternations of about a minute each.
bench-peers: setup
	$(SWIFT_RELEASE) --product benchmarks
	Scripts/bench-peers $(RUNS)

# Replaces, moves, adds and removes controllers while 4,000 leases are extended one by one. Prints the longest times without a grant.
bench-members: build
	swift build --build-tests
	HOLDFAST_PROGRAMS=$(CURDIR)/.build/release HOLDFAST_SINGLE_LEASES=4000 swift test --skip-build --filter 'MaintenanceTests/(replaceAndMove|growAndShrink)'

# Measures reports and shutdowns of an engine while all threads are blocked or busy, RUNS times for each case.
bench-blocked: setup
	swift build --product EngineProcess
	Scripts/blocked-engine $(RUNS) $(ONLY)

# Measures claims with ten open pages of the dashboard, and with none.
bench-dashboard: build
	HOLDFAST_PROGRAMS=.build/release $(BROWSER_PYTHON) Tests/Agent/Dashboard/benchmark.py

# Writes screenshots of the dashboard to run/screenshots and docs/images.
screenshots: build
	HOLDFAST_PROGRAMS=.build/release $(BROWSER_PYTHON) Tests/Agent/Dashboard/screenshots.py

# Measures claims while hostile clients put the highest possible load on the API.
bench-api: build
	Scripts/hostile-clients --seconds $(DURATION) $(ONLY)

# Fuzzes each parser of external input for DURATION seconds. ONLY= selects targets.
fuzz: setup
	swift build --scratch-path .build-fuzz --product fuzz -Xswiftc -sanitize=fuzzer -Xswiftc -DFUZZING
	Scripts/fuzz $(DURATION) $(ONLY)

endif

lint:
	swift format lint --strict --recursive $(FORMATTED)
	@Scripts/lint-english $(UNCLEAR_COMMENTS)
	@Scripts/lint-imports

format:
	swift format format --in-place --recursive $(FORMATTED)

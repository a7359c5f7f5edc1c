# The commands for users and developers. Each command first installs the system packages that it needs. See CONTRIBUTING.md.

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
# The tests with real processes that `make test` runs. `make test-all` also runs the others.
CLUSTER := $(PROCESSES)(CommandTests|ElectionTests|FailoverTests|PluginServicesTests|SessionTests|TransportTests)
# The suites that run systemd in every test. They run separately, because Linux can give each of their services as much processor
# time as all other tests get together (see "The autogroup feature" in sched(7)). The other tests would then lose leases.
SYSTEMD := $(PROCESSES)(AgentTests|PackageTests|PackagedPluginTests|SystemdLibraryTests)
LONG_SIMULATIONS := ^SimulationTests[.](LibraftWorkaroundTests|SabotageTests|ClusterTests/coverage)
# Swift Testing otherwise starts all tests at once, and the time-outs of a test expire while it waits for a thread.
FEW_AT_ONCE := SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=6
# Debian's own Python, which has the package python3-selenium.
BROWSER_PYTHON := /usr/bin/python3 -B

# Runs a command with the Python client and its tools.
WITH_PYTHON := PYTHONDONTWRITEBYTECODE=1 PATH="$(CURDIR)/.build-tools/python/bin:$(CURDIR)/.build/debug:$$PATH"

NEED_SETUP := build run deb image plugin-sdk docs examples screenshots simulate faults fuzz \
	test test-all build-tests test-logic test-modules test-cluster test-processes test-python test-browser test-simulations test-consumer \
	test-debian test-upgrade bench bench-juju bench-api bench-blocked bench-members bench-peers bench-dashboard

.PHONY: setup clean-run lint format $(NEED_SETUP)

setup:
	@Scripts/setup $(MAKECMDGOALS)

clean-run:
	rm -rf run

ifeq ($(HOLDFAST_SETUP),print)

# Only print what the setup would do.
$(NEED_SETUP): setup

else

# SwiftPM can build only one target in a call. This target depends on the two programs that a cluster needs.
run: setup
	@[ -x .build/release/holdfastd ] || echo "The first build takes 10 to 20 minutes on two cores. Later starts take seconds."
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

# Tests the package and the image on new installations of Debian. `make test-all` tests only a debug build, and only on this system.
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

# Runs `holdfast lease run` and Python holders with random faults, and checks that no two overlap. Then tests faulty disks and slow links.
faults: build
	Scripts/lease-run-faults --rounds $(ROUNDS)
	@Scripts/install-python-client
	$(WITH_PYTHON) Scripts/lease-run-faults --python --rounds $$(($(ROUNDS) / 2))
	Scripts/disk-faults

test: setup
	@Scripts/steps lint build-tests test-logic test-modules test-cluster

test-all: setup
	@Scripts/steps test test-processes test-python test-browser test-simulations simulate docs examples test-consumer

build-tests: setup
	swift build --build-tests

test-logic: build-tests
	swift test --skip-build --filter '$(COMPUTING)' --skip '$(LONG_SIMULATIONS)'

test-modules: build-tests
	@Scripts/test-compiler-messages
	$(FEW_AT_ONCE) swift test --skip-build --skip '$(COMPUTING)' --skip '$(PROCESSES)'

test-cluster: build-tests
	swift test --skip-build --filter '$(CLUSTER)'

test-processes: build-tests
	swift build --product generate-manual
	@Scripts/test-alerts
	@Scripts/install-juju-clients
	swift test --skip-build --filter '$(SYSTEMD)'
	$(FEW_AT_ONCE) swift test --skip-build --filter '$(PROCESSES)' --skip '$(CLUSTER)' --skip '$(SYSTEMD)'

test-python: build-tests
	@Scripts/install-python-client
	cd Clients/python && export $(WITH_PYTHON) && ruff format --no-cache --check && ruff check --no-cache \
		&& mypy --strict --cache-dir /dev/null holdfast && pytest -p no:cacheprovider

test-browser: build-tests
	$(BROWSER_PYTHON) -m unittest discover --verbose --start-directory Tests/Controller/Dashboard

test-simulations: build-tests
	swift test --skip-build --filter '$(LONG_SIMULATIONS)'

test-consumer: setup
	@Scripts/test-consumer

# The documentation as a website. See Scripts/docs.
docs: setup
	@Scripts/docs

# Checks the manifests in Examples/, and builds and tests their sources as a part of this package; see Package.swift.
examples: setup
	for package in Examples/*/Package.swift; do swift package --package-path "$${package%/*}" describe >/dev/null || exit 1; done
	HOLDFAST_EXAMPLES=1 PATH="$(CURDIR)/.build/debug:$$PATH" swift test --filter '^(Bookmarks|LeaderWorker|Quotes)Tests[.]'

# The benchmarks also need the other programs, which are dependencies of their target. Some of them open thousands of
# connections.
bench: setup
	$(SWIFT_RELEASE) --product benchmarks
	ulimit -n $$(ulimit -Hn) && .build/release/benchmarks measure $(if $(ONLY),--only $(ONLY))

# Runs Juju's published experiments and writes docs/juju-experiments.html. MINUTES= limits the time. QUICK=1 runs a
# short test.
bench-juju: setup
	$(SWIFT_RELEASE) --product benchmarks
	ulimit -n $$(ulimit -Hn) && .build/release/benchmarks juju $(if $(MINUTES),--minutes $(MINUTES)) $(if $(QUICK),--quick --output run/juju/quick.html)

# Compares Holdfast with etcd, in RUNS alternations of about two minutes each.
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
	HOLDFAST_PROGRAMS=.build/release $(BROWSER_PYTHON) Tests/Controller/Dashboard/benchmark.py

# Writes screenshots of the dashboard to run/screenshots and docs/images.
screenshots: build
	HOLDFAST_PROGRAMS=.build/release $(BROWSER_PYTHON) Tests/Controller/Dashboard/screenshots.py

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

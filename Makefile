# The commands for users and developers. Each command first installs the system packages that it needs. See
# CONTRIBUTING.md.

define HELP
make setup          install the libraries that a plain 'swift build' needs
make run            start three controllers on this machine; 'make clean-run' deletes their state
make test           test every module and a real cluster; ONLY=STEP runs one of the steps below
make test-all       what CI runs: also systemd, Python, the dashboard and the simulator
make test-release   the slow checks before a release: packages, examples and outside builds
make faults         inject faults of processes, networks and disks; needs root; ONLY=PART runs one part
make bench          measure speed; ONLY= engine, failover, overload, peers, kubernetes, juju, api or endurance
make build          build the programs and the load generator for production, in .build/release
make deb            build the Debian packages, and an archive for other hosts
make image          build the container image
make release        build all files of a release with their checksums, in release/
make docs           build the reference of the libraries; ONLY=screenshots renews the pictures
make format         format the Swift code

Steps for 'make test ONLY=': $(TEST_STEP_NAMES)
Parts for 'make faults ONLY=': $(FAULT_PARTS)
endef

# The targets and scripts rely on the products and folders of this build system, which is not the default of every
# Swift.
export SWIFT_BUILD_SYSTEM := --build-system native
IS_STRICT := $(filter 1,$(HOLDFAST_STRICT))
SWIFT_RELEASE := swift build $(SWIFT_BUILD_SYSTEM) -c release
# make's debug build has its own folder, because it is tuned for the first build: it has no debug information, and
# compiles each module as a whole. Only Swift is indexed, because SwiftPM 6.3.1 cannot build tests without an index.
TRIPLE := $(shell swiftc -print-target-info 2>/dev/null | sed -n '/unversionedTriple/ { s/.*: "//; s/".*//; p; q; }')
SWIFT_FLAGS := -wmo -disable-batch-mode -no-emit-module-separately-wmo -num-threads $(shell nproc) -use-ld=lld \
	-index-ignore-system-modules -index-store-path .build/make/$(TRIPLE)/debug/index/store \
	$(if $(IS_STRICT),-warnings-as-errors)
export SWIFT_BUILD := swift build $(SWIFT_BUILD_SYSTEM) --scratch-path .build/make -debug-info-format none \
	--disable-index-store $(addprefix -Xswiftc ,$(SWIFT_FLAGS))
export SWIFT_TEST := swift test $(SWIFT_BUILD_SYSTEM) --scratch-path .build/make --skip-build
# As after `swift build`, .build/debug leads to the latest debug build.
LINK_DEBUG := ln -sfn make/debug .build/debug
# Runs the build command $(1) for the three programs that we ship. SwiftPM can build only one product in a call.
programs = $(1) --product holdfastd && $(1) --product holdfast && $(1) --product holdfast-agent
RUN_BUILD := $(if $(filter-out 0,$(RELEASE)),release,debug)
SEEDS ?= 300
EXAMPLES ?= examples bookmarks
ROUNDS ?= 200
ONLY ?=
DURATION ?= 60
RUNS ?= 10
# The latest release before this commit: its tag, or else the commit of the last release without a tag.
PREVIOUS ?= $(shell git describe --tags --abbrev=0 HEAD~1 2>/dev/null || echo ce8a2c00)
FORMATTED := Package.swift Sources manifolds Tests Benchmarks Examples Scripts/*.swift

# The steps run the test targets in groups, which would otherwise slow each other down. Only tests that mostly wait
# run together, so more of them can run at once than in a plain `swift test`.
export HOLDFAST_SLOW_TESTS := 1
export SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH := 16
FEW_AT_ONCE := SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=6
LOGIC_TESTS := CoreTests LogStoreTests SimulatorTests FuzzingTests
only = $(patsubst %,--filter ^%\\.,$(1))
# Debian's own Python, which has the package python3-selenium.
BROWSER_PYTHON := /usr/bin/python3 -B

# Runs a command with the Python client and its tools.
WITH_PYTHON := PYTHONDONTWRITEBYTECODE=1 PATH="$(CURDIR)/.build-tools/python/bin:$(CURDIR)/.build/debug:$$PATH"

# The steps of the targets above. Each is a target too. ONLY= takes their names without the prefix.
STEPS := lint test-engine test-logic test-modules test-cluster test-locks test-compiler-messages test-interface test-stacks test-pods test-processes \
	test-python test-browser simulate test-holders test-age examples test-packages test-tools test-consumer test-optimized test-daemons test-upgrade test-debian \
	test-containers test-sanitized fuzz
TEST_STEP_NAMES := $(STEPS:test-%=%)
FAULT_PARTS := holders-1 holders-2 holders-3 kubernetes signals stack restarts disks pods
OTHER_STEPS := build-tests build-faults $(FAULT_PARTS:%=faults-%) bench-parts bench-juju bench-api bench-peers bench-kubernetes bench-endurance reference screenshots plugin-sdk
NEED_SETUP := run test test-all test-release faults bench build deb image release docs $(OTHER_STEPS) \
	$(filter-out test-engine,$(STEPS))

TEST_STEPS := build-tests test-logic test-modules test-cluster
# The results of the additional steps depend on the version of Swift, so users do not run them.
STRICT_STEPS := lint $(TEST_STEPS) test-locks test-compiler-messages test-interface

# The steps that each target runs.
find_step = $(or $(filter $(1) test-$(1),$(STEPS)),$(error There is no step '$(1)'. Choose from: $(TEST_STEP_NAMES)))
steps_of_test = $(if $(ONLY),$(foreach name,$(ONLY),$(call find_step,$(name))),$(if $(IS_STRICT),$(STRICT_STEPS),$(TEST_STEPS)))
steps_of_bench = $(or $(filter bench-$(ONLY),$(OTHER_STEPS)),bench-parts)
steps_of_docs = $(if $(ONLY),$(or $(filter screenshots,$(ONLY)),$(error 'make docs' has only the step screenshots)),reference)

.PHONY: help setup clean-run format test-engine $(NEED_SETUP)

help:
	@:$(info $(HELP))

setup:
	@Scripts/setup $(MAKECMDGOALS) $(foreach goal,$(MAKECMDGOALS),$(steps_of_$(goal)))

clean-run:
	rm -rf run

ifeq ($(HOLDFAST_SETUP),print)

# Only print what the setup would do.
$(NEED_SETUP): setup

else

run: setup
	@[ $(RUN_BUILD) = release ] || echo "Using the debug build, which 'make test' shares. For measurements, use 'make run RELEASE=1'."
	@[ -x .build/$(RUN_BUILD)/holdfastd ] || echo "The first build takes several minutes. Later starts take seconds."
	@Scripts/with-progress .build-logs/run.log sh -c '$(call programs,$(if $(filter release,$(RUN_BUILD)),$(SWIFT_RELEASE),$(SWIFT_BUILD)))'
	@[ $(RUN_BUILD) = release ] || $(LINK_DEBUG)
	@Scripts/run-cluster $(RUN_BUILD)

build: setup
	$(call programs,$(SWIFT_RELEASE))
	HOLDFAST_PARTS=benchmarks $(SWIFT_RELEASE) --product leaseclaimer

deb: setup
	$(call programs,$(SWIFT_RELEASE))
	$(SWIFT_RELEASE) --product generate-manual
	Packaging/deb .build/release holdfast.deb
	Packaging/archive holdfast.deb holdfast.tar.gz

# glibc cannot start a static program that has a search path for libraries.
image: deb
	HOLDFAST_PARTS=static $(SWIFT_RELEASE) --disable-local-rpath --product holdfast-static
	Packaging/image holdfast.deb .build/release/holdfast-static holdfast-image.tar

# With TAG=v1.2.3, this also checks that the tag matches the version.
release: image
	Packaging/release release $(TAG)

# Runs the guides for containers on a real Docker and a real Kubernetes. Needs root and micromamba.
test-containers: image
	Tests/Programs/Containers/check holdfast-image.tar

# Tests the package on new installations of Debian. `make test-all` tests only a debug build, and only on this system.
test-debian: deb build-tests
	Tests/Long/debian holdfast.deb

# Tests an upgrade from the commit PREVIOUS, and the downgrade to it.
test-upgrade: build-tests
	Tests/Long/upgrade $(PREVIOUS)

plugin-sdk: build
	@Scripts/plugin-sdk --build .build/release --output plugin-sdk

simulate: build-tests
	nice -n 19 $(SWIFT_TEST) $(call only,LongTests)
	nice -n 19 $(SWIFT_RELEASE) --product holdfast-simulate
	@nice -n 19 Tests/Long/simulate $(SEEDS)

faults: $(addprefix faults-,$(or $(ONLY),$(FAULT_PARTS)))

build-faults: build
	$(SWIFT_RELEASE) --product HoldfastBusyHolder
	@Clients/python/tests/install

# The table of holders and faults.
faults-holders-1 faults-holders-2 faults-holders-3: faults-holders-%: build-faults
	$(WITH_PYTHON) Tests/Programs/Faults/holders --third $*

faults-kubernetes: build-faults
	Tests/Programs/Faults/kubernetes

faults-signals: build-faults
	Tests/Programs/Faults/lease-run-faults --rounds $(ROUNDS)
	$(WITH_PYTHON) Tests/Programs/Faults/lease-run-faults --python --rounds $$(($(ROUNDS) / 2))
	@Tests/Programs/Stacks/install-launchers
	/usr/bin/python3 -B Tests/Programs/Stacks/spellings.py .build/release --busy

faults-stack: build-faults
	Tests/Programs/Faults/stack

faults-restarts: build-faults
	Tests/Programs/Faults/cut-off-after-claim
	Tests/Programs/Faults/standbys
	Tests/Programs/Faults/rolling-restarts
	Tests/Programs/Faults/rolling-restarts --round-trip-ms 300 --seconds 15

faults-disks: build-faults
	Tests/Programs/Faults/disk-faults
	Tests/Programs/Faults/history-faults

faults-pods: build-faults
	seq 0 25 75 | xargs -n 1 -P 4 Tests/Programs/Faults/pods --rounds 25 --seed

test: $(if $(filter-out engine,$(or $(ONLY),all)),setup)
	@Scripts/steps $(steps_of_test)

# The tests for Python and the browser mostly wait, so the simulator uses the idle time.
test-all: setup
	@SEEDS=100 EXAMPLES=examples Scripts/steps $(STRICT_STEPS) test-stacks+test-pods test-processes test-python+test-browser+simulate test-holders test-age examples

# The slow checks of packaging, the tools, the website and outside builds. Run them before a release, and after a change
# of Package.swift.
test-release: setup
	@Scripts/steps build-tests test-packages test-tools reference examples test-consumer test-optimized

# The optimizer has miscompiled parameter packs, on which the declarations of manifolds rely.
test-optimized: setup
	HOLDFAST_PARTS=engine $(SWIFT_RELEASE) --scratch-path .build-optimized -Xswiftc -enable-testing --product HoldfastEngineProcess
	HOLDFAST_PARTS=engine $(SWIFT_RELEASE) --scratch-path .build-optimized -Xswiftc -enable-testing --product holdfastPackageTests
	HOLDFAST_PARTS=engine $(FEW_AT_ONCE) $(SWIFT_TEST) -c release --scratch-path .build-optimized

build-tests: setup
	$(SWIFT_BUILD) --build-tests $(if $(IS_STRICT),--explicit-target-dependency-import-check error)
	@$(LINK_DEBUG)

lint: setup
	@Scripts/lint

test-logic: build-tests
	$(SWIFT_TEST) $(call only,$(LOGIC_TESTS))

test-locks: build-tests
	@Scripts/lint-locks .build/debug/holdfastd .build/debug/holdfast .build/debug/holdfast-agent

test-compiler-messages: build-tests
	@Tests/Interface/CompilerMessages/check

# RENEW=1 updates the files that list the interface.
test-interface: build-tests
	@Tests/Interface/check $(if $(RENEW),--renew)

test-modules: build-tests
	$(FEW_AT_ONCE) $(SWIFT_TEST) $(subst --filter,--skip,$(call only,$(LOGIC_TESTS) LongTests ClusterTests ProcessTests SystemdTests DebianTests))

test-cluster: build-tests
	$(SWIFT_TEST) $(call only,ClusterTests)

test-stacks: build-tests
	/usr/bin/python3 Tests/Programs/Stacks/schema.py .build/debug/holdfast-agent
	/usr/bin/python3 Tests/Programs/Stacks/env_files.py .build/debug/holdfast-agent
	@Tests/Programs/Stacks/install-launchers
	/usr/bin/python3 -B Tests/Programs/Stacks/spellings.py .build/debug
	@Tests/Programs/set-up
	@Tests/Programs/Containers/admin-scripts

test-pods: build-tests
	HOLDFAST_PROGRAMS=.build/debug Tests/Programs/Faults/pods --procedures
	HOLDFAST_PROGRAMS=.build/debug Tests/Programs/Faults/pods --ipv6 --rounds 5
	echo 0 1 2 3 4 5 6 7 9 10 | HOLDFAST_PROGRAMS=.build/debug xargs -n 1 -P 4 Tests/Programs/Faults/pods --careless --rounds 1 --seed

test-processes: build-tests
	$(SWIFT_BUILD) --product generate-manual
	@Tests/Programs/Stacks/install-launchers
	@Tests/Programs/JujuClient/install
	@Packaging/monitoring/test-alerts
	@# Linux can give each service of systemd as much processor time as all other tests; see autogroups in sched(7).
	$(SWIFT_TEST) $(call only,SystemdTests)
	$(FEW_AT_ONCE) $(SWIFT_TEST) $(call only,ProcessTests)

test-packages: build-tests
	$(SWIFT_BUILD) --product generate-manual
	$(SWIFT_TEST) $(call only,DebianTests)

# Compares Debian's daemons under Holdfast and under systemd.
test-daemons: build-tests
	@unshare --mount true || { echo "test-daemons needs root"; exit 1; }
	$(SWIFT_BUILD) --product generate-manual
	HOLDFAST_DAEMONS=1 $(SWIFT_TEST) --filter ServiceComparisonTests/daemon

# The tests mostly wait for leases, so three files run at a time.
test-python: build-tests
	@Clients/python/tests/install
	cd Clients/python && ls tests/test_*.py | $(WITH_PYTHON) xargs -n 1 -P 3 pytest -q -rfEs -p no:cacheprovider

# A part of the table of `make faults`.
test-holders: build-tests
	@Clients/python/tests/install
	HOLDFAST_PROGRAMS=.build/debug $(WITH_PYTHON) Tests/Programs/Faults/holders --columns kill crash lost-majority --jobs 1

# Repeats each event that can recur without end, and checks that nothing grows. ROWS= selects rows, such as
# controller/,log-pipe.
test-age: build-tests
	@Clients/python/tests/install
	$(WITH_PYTHON) Tests/Programs/Faults/age $(ROWS)

test-browser: build-tests
	$(BROWSER_PYTHON) -m unittest discover --verbose --start-directory Tests/Programs/Dashboard

# Builds the benchmarks and all other programs, and tests the load generator.
test-tools: setup
	HOLDFAST_PARTS=benchmarks $(SWIFT_BUILD) --build-tests
	HOLDFAST_PARTS=benchmarks $(SWIFT_TEST)

test-sanitized: setup
	Tests/Long/sanitized
	Tests/Long/sanitized core

test-consumer: setup
	@Tests/Long/consumer

docs: $(if $(filter docs,$(MAKECMDGOALS)),$(steps_of_docs))

# The documentation as a website. See Scripts/docs.
reference: setup
	@Scripts/docs

# Checks the manifests in Examples/, and builds and tests their sources as a part of this package; see Package.swift.
examples: setup
	for package in Examples/*/Package.swift; do swift package --package-path "$${package%/*}" describe >/dev/null || exit 1; done
	HOLDFAST_PARTS='$(EXAMPLES)' $(SWIFT_BUILD) --build-tests
	@$(LINK_DEBUG)
	HOLDFAST_PARTS='$(EXAMPLES)' PATH="$(CURDIR)/.build/debug:$$PATH" $(SWIFT_TEST)
	WELCOME_PLUGINS_GREETER_NAME=Ada .build/debug/welcome check --show | grep Ada
	$(if $(filter bookmarks,$(EXAMPLES)),Examples/Bookmarks/restarts .build/debug/Bookmarks)

bench: $(steps_of_bench)

# The benchmarks also need the other programs, which are dependencies of their target. Some of them open thousands of
# connections.
bench-parts: setup
	HOLDFAST_PARTS=benchmarks $(SWIFT_RELEASE) --product holdfast-benchmarks
	ulimit -n $$(ulimit -Hn) && .build/release/holdfast-benchmarks measure $(if $(ONLY),--only $(ONLY))

# Runs Juju's published experiments three times, and writes Benchmarks/juju-experiments.md. STEP_SECONDS= sets the
# time of each step. QUICK=1 runs a short test, and EXPERIMENT=library one experiment. Both write
# run/juju/experiments.md instead.
bench-juju: setup
	HOLDFAST_PARTS=benchmarks $(SWIFT_RELEASE) --product holdfast-benchmarks
	ulimit -n $$(ulimit -Hn) && for run in 1 2 3; do \
	    .build/release/holdfast-benchmarks juju --output run/juju/$$run.json \
	        $(if $(STEP_SECONDS),--step-seconds $(STEP_SECONDS)) $(if $(QUICK),--quick) $(if $(EXPERIMENT),--only $(EXPERIMENT)) || exit; \
	done
	Benchmarks/Scripts/load-report run/juju/[123].json --output $(if $(QUICK)$(EXPERIMENT),run/juju/experiments.md,Benchmarks/juju-experiments.md)

# Compares Holdfast with etcd, in RUNS alternations of about two minutes each. ROWS= selects rows, such as
# locks-1,hand-over,contenders,frozen-leader,python.
bench-peers: setup
	HOLDFAST_PARTS=benchmarks $(SWIFT_RELEASE) --product holdfast-benchmarks
	Benchmarks/Scripts/bench-peers $(RUNS)

# Compares elections in Kubernetes with those of client-go. Needs root and micromamba.
bench-kubernetes: build
	Benchmarks/Scripts/bench-kubernetes

# Runs the rows of test-age for longer, and compares the last tenth of each with the first. ROWS= selects rows.
bench-endurance: setup
	$(call programs,$(SWIFT_RELEASE))
	$(SWIFT_RELEASE) --product HoldfastAgingAgent
	@Clients/python/tests/install
	HOLDFAST_PROGRAMS=.build/release $(WITH_PYTHON) Tests/Programs/Faults/age --endurance $(ROWS)

# Writes screenshots of the dashboard to run/screenshots and docs/images.
screenshots: build
	HOLDFAST_PROGRAMS=.build/release $(BROWSER_PYTHON) Tests/Programs/Dashboard/screenshots.py

# Measures claims while hostile clients put the highest possible load on the API. ATTACKS= selects their kinds.
bench-api: build
	Benchmarks/Scripts/hostile-clients --seconds $(DURATION) $(ATTACKS)

# Fuzzes each parser of external input for DURATION seconds. PARSERS= selects some of them.
fuzz: setup
	swift build $(SWIFT_BUILD_SYSTEM) --scratch-path .build-fuzz --product holdfast-fuzz -Xswiftc -sanitize=fuzzer -Xswiftc -DFUZZING
	Tests/Long/fuzz $(DURATION) $(PARSERS)

endif

# Needs no system library.
test-engine:
	HOLDFAST_PARTS=engine $(SWIFT_BUILD) --product holdfastPackageTests
	HOLDFAST_PARTS=engine $(FEW_AT_ONCE) $(SWIFT_TEST)

format:
	swift format format --in-place --recursive $(FORMATTED)

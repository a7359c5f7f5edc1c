# The commands for users and developers. Each command first installs the system packages that it needs. See
# CONTRIBUTING.md.

define HELP
make setup          install the libraries that a plain 'swift build' needs
make run            start three controllers on this machine; 'make clean-run' deletes their state
make test           test every module and a real cluster; ONLY=NAME runs one of the steps or long suites below
make test-all       what CI runs: also systemd, Python, and holders that are killed or cut off
make test-release   the long suites for packages, examples and outside builds
make faults         the long suites for faults of processes, networks and disks; needs root
make bench          measure speed; ONLY=NAME runs one of the benchmarks below
make build          build the programs and the load generator for production, in .build/release
make plugin-sdk     build the SDK for plugins of that build, in plugin-sdk/
make deb            build the Debian packages, and an archive for other hosts
make image          build the container image
make release        build all files of a release with their checksums, in release/
make docs           build the reference of the libraries; ONLY=screenshots renews the pictures
make format         format the Swift code

Steps: $(sort $(notdir $(wildcard Tests/Steps/*)))
Long suites: $(sort $(notdir $(wildcard Tests/Long/*)))
Benchmarks: $(BENCHMARKS)
endef

PROGRAMS := holdfastd holdfast holdfast-agent
RUN_BUILD := $(if $(filter-out 0,$(RELEASE)),release,debug)
# `bench-parts` measures the first three. Each of the others has its own script.
BENCHMARKS := engine failover overload $(filter-out parts,$(sort $(subst Benchmarks/Scripts/bench-,,$(wildcard Benchmarks/Scripts/bench-*))))

# The steps of `make test`. Those that are joined by + run side by side. The results of the strict steps depend on the
# version of Swift, so users do not run them.
STEPS = build logic$(if $(filter 1,$(HOLDFAST_STRICT)),+lint+locks+interface) modules cluster

NEED_SETUP := run build plugin-sdk deb image release docs
.PHONY: help setup clean-run test test-all test-release faults bench format $(NEED_SETUP)

help:
	@:$(info $(HELP))

setup:
	@Scripts/setup $(MAKECMDGOALS) $(if $(filter screenshots,$(ONLY)),browser)

clean-run:
	rm -rf run

# The scripts of the tests and benchmarks run the set-up themselves, because their headers say what they need.
test:
	@Scripts/steps $(or $(ONLY),$(STEPS))

test-all: STEPS += files+age-short+holders-short+postgres-short systemd processes+python
test-all: test

test-release:
	@Scripts/steps $(or $(ONLY),packages tools reference examples consumer optimized)

faults:
	@Scripts/steps $(or $(ONLY),holders kubernetes postgres schedules signals spellings stack restarts disks pods)

bench:
	@$(if $(filter-out $(BENCHMARKS),$(ONLY))$(word 2,$(ONLY)),$(error Choose one of these benchmarks: $(BENCHMARKS)))
	@$(or $(wildcard Benchmarks/Scripts/bench-$(ONLY)),Benchmarks/Scripts/bench-parts)

format:
	swift format format --in-place --recursive Package.swift Sources manifolds Tests Benchmarks Examples Scripts/*.swift

ifeq ($(HOLDFAST_SETUP),print)

# Only print what the setup would do.
$(NEED_SETUP): setup

else

run: setup
	@[ $(RUN_BUILD) = release ] || echo "Using the debug build, which 'make test' shares. For measurements, use 'make run RELEASE=1'."
	@[ -x .build/$(RUN_BUILD)/holdfastd ] || echo "The first build takes several minutes. Later starts take seconds."
	@Scripts/with-progress .build-logs/run.log Scripts/build $(RUN_BUILD) $(PROGRAMS)
	@Scripts/run-cluster $(RUN_BUILD)

build: setup
	Scripts/build release $(PROGRAMS)
	HOLDFAST_PARTS=benchmarks Scripts/build release leaseclaimer

plugin-sdk: build
	@Scripts/plugin-sdk --build .build/release --output plugin-sdk

deb: setup
	Scripts/build release $(PROGRAMS) generate-manual
	Packaging/deb .build/release holdfast.deb
	Packaging/archive holdfast.deb holdfast.tar.gz

# glibc cannot start a static program that has a search path for libraries.
image: deb
	HOLDFAST_PARTS=static Scripts/build release holdfast-static --disable-local-rpath
	Packaging/image holdfast.deb .build/release/holdfast-static holdfast-image.tar

# With TAG=v1.2.3, this also checks that the tag matches the version.
release: image
	Packaging/release release $(TAG)

# The screenshots go to run/screenshots and docs/images. Only Debian's own Python has the package python3-selenium.
ifeq ($(ONLY),screenshots)
docs: build
	HOLDFAST_PROGRAMS=.build/release /usr/bin/python3 -B Tests/Programs/Dashboard/screenshots.py
else
docs: setup
	@$(if $(ONLY),$(error 'make docs' has only the step screenshots),Scripts/docs)
endif

endif

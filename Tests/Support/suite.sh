# Each script in Tests/Steps and Tests/Long, and each benchmark, begins by including this file. It enters the project's
# root, and installs the tools that the script's line `# Needs:` names.
set -euo pipefail
suite=$(realpath "$0")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

[[ ${HOLDFAST_SEED-1} =~ ^[0-9]+$ ]] || { echo "HOLDFAST_SEED must be a whole number, but is '$HOLDFAST_SEED'" >&2; exit 64; }
[ -n "${HOLDFAST_IS_SET_UP:-}" ] || Scripts/setup "$suite"
[ "${HOLDFAST_SETUP:-}" != print ] || exit 0
export HOLDFAST_SLOW_TESTS=1 PYTHONDONTWRITEBYTECODE=1

# Builds all tests and programs, unless the step `build` of the same run has done that.
build_tests() {
    [ -n "${HOLDFAST_IS_BUILT:-}" ] || Tests/Steps/build
}

# Runs the built tests, $1 at a time. The other arguments are options of `swift test`, such as --filter.
# `swift test` itself would load the manifest again, and would lock out the steps that run beside it.
swift_test() {
    SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=$1 \
        "$(realpath .build/make/debug)/holdfastPackageTests.xctest" --testing-library swift-testing "${@:2}"
}

# Runs a command with the Python client, the tools for its tests, and the programs of the debug build.
with_python() { PATH=$PWD/.build-tools/python/bin:$PWD/.build/debug:$PATH "$@"; }

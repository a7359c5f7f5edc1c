# Each script in Tests/Steps and Tests/Long, and each benchmark, begins by including this file. It enters the project's
# root, and installs the tools that the script's line `# Needs:` names.
set -euo pipefail
suite=$(realpath "$0")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if [[ ! ${HOLDFAST_SEED-1} =~ ^(0|[1-9][0-9]{0,17})$ ]]; then
    echo "HOLDFAST_SEED must be a whole number with up to 18 digits and no leading zero, but is '$HOLDFAST_SEED'" >&2
    exit 64
fi
[ -n "${HOLDFAST_IS_SET_UP:-}" ] || Scripts/setup "$suite"
[ "${HOLDFAST_SETUP:-}" != print ] || exit 0
export HOLDFAST_SLOW_TESTS=1 HOLDFAST_SUITE=${suite##*/} PYTHONDONTWRITEBYTECODE=1

# Builds all tests and programs, unless the step `build` of the same run has done that.
build_tests() {
    [ "${HOLDFAST_BUILT_AT:-never}" = "$(stat -c %y .build/make/debug/holdfastPackageTests.xctest 2>&1)" ] || Tests/Steps/build
}

# Builds the Debian packages of the debug build once, for all tests with systemd.
build_packages() {
    export HOLDFAST_TEST_PACKAGE=$PWD/.build/make/debug/holdfast.deb
    Scripts/build debug generate-manual
    DPKG_DEB_COMPRESSOR_TYPE=none Packaging/deb .build/make/debug "$HOLDFAST_TEST_PACKAGE"
}

# Runs a command with the Python client, the tools for its tests, and the programs of the debug build.
with_python() { PATH=$PWD/.build-tools/python/bin:$PWD/.build/debug:$PATH "$@"; }

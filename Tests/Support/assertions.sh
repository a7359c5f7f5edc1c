# The assertions of tests in bash.

# Evaluates its arguments as one command until that succeeds, and gives up if it still fails after three minutes. Each
# pause is a quarter of the time that has passed, and at most a second, because most commands start a program and would
# otherwise occupy a processor.
await() {
    local -
    set +x
    local await_start=${EPOCHREALTIME//[.,]/} await_milliseconds
    until eval "$*"; do
        await_milliseconds=$(((${EPOCHREALTIME//[.,]/} - await_start) / 1000))
        # `false` runs the script's trap for errors. `exit` also ends a script that would ignore the status.
        ((await_milliseconds < 180000)) || { echo "timed out: $*" >&2; false; exit 1; }
        sleep $((await_milliseconds < 200 ? 50 : await_milliseconds < 4000 ? await_milliseconds / 4 : 1000))e-3
    done
}

# Runs a command, and expects that it exits with the status $1, which can be a pattern.
fails() {
    local status=0
    "${@:2}" || status=$?
    # shellcheck disable=SC2053 # The expected status is a pattern.
    [[ $status == $1 ]] || { echo "status $status instead of $1: ${*:2}" >&2; false; }
}

# Runs before each of the other scripts, as root next to a real systemd. `Container` defines further functions.
dpkg -i holdfast-agent.deb
# Without a stack in the current folder, commands reach the service.
mkdir example; mv holdfast.yaml web.py .env web.env haproxy.cfg migration.sql example
# Declares the program $1 with the script $2, and the further keys $3.
program() {
    echo "$2" >/etc/holdfast-agent/$1.sh
    echo "$1: {command: [sh, $1.sh]${3:+, $3}}" >/etc/holdfast-agent/$1.holdfast.yaml
}
agent() { holdfast-agent "$@"; }
engine() { agent engine "$@"; }
# Waits until the program $1 is ready or done after $2 starts.
started() {
    await "agent status --format json | python3 -c 'import json, sys; sys.exit(not any(
        (each[\"name\"], each[\"start-count\"]) == (\"$1\", $2) and \"ready-for-ms\" in each for each in json.load(sys.stdin)[\"programs\"]))'"
}
# Enters the new folder $1, and writes standard input to its stack.
stack() { mkdir -p $1; cd $1; cat >holdfast.yaml; }
# Checks that a command ends with the status $1.
exits() { local status=0; "${@:2}" || status=$?; [ $status = $1 ]; }

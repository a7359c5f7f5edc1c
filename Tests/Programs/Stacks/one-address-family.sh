# The agent listens on the loopback address of one IP version, even if its network has only the other version.
stack /stack <<<'main: {command: curl --silent --noproxy "*" --retry 20 --retry-connrefused --fail "$LISTEN/metrics", ends-stack: true}'
# Runs the stack with `--listen $2` on a network where this host has only the address $1.
listens() {
    LISTEN=$2 unshare --net sh -ec "ip link set lo up; ip link add lan type bridge; ip address add $1 dev lan
        exec holdfast-agent --plugins . --listen '$2'" >/output
    grep 'main.*# TYPE' /output
}
listens 192.0.2.1 '[::1]:8081'
listens 2001:db8::1 127.0.0.1:8081

# Applies each of $faults to the host that has $address. `ServiceRecipeTests` runs this script.
# shellcheck disable=SC2154,SC2155,SC2207
has_address() { [ -n "$(ip -n $1 address show to $address)" ]; }
active() { local host; for host in a b c; do if has_address $host; then echo $host; fi; done; }
answers() { curl -fsm 1 -o /dev/null "$([[ $address = *:* ]] && echo "[$address]" || echo $address):8080"; }
moves() { await '[ -n "$(active)" ] && ! has_address $host && answers'; }
process() { ps -o pid=,comm= $(cat /sys/fs/cgroup/system.slice/$host.service/cgroup.procs) | awk "/$1/ { print \$1 }"; }
set_frozen() { echo $1 >/sys/fs/cgroup/system.slice/$host.service/cgroup.freeze; }

stop() { systemctl stop $host; [ $(show Result $host) = success ]; fails 1 has_address $host; moves; systemctl start $host; }
kill_run() { kill -KILL $(show MainPID $host); moves; }
kill_guard() { kill -KILL $(process "(lease|worker)-guard"); moves; }
partition() { ip link set to-$host down; moves; ip link set to-$host up; }
failed_link() { ip link set lan-$host down; moves; ip link set lan-$host up; }
deleted() { ip -n $host address flush to $address; await 'has_address $host && answers'; }
hung() { kill -STOP $(process python3); moves; }
# Stops the service as a debugger would (PTRACE_SEIZE and PTRACE_INTERRUPT), so that only SIGKILL ends it.
deaf() { /usr/bin/python3 -c "import ctypes, os
for request in 0x4206, 0x4207: ctypes.CDLL(None).ptrace(request, $(process python3), 0, 0)
while os.WIFSTOPPED(os.wait()[1]): pass"; moves; }
freeze() { set_frozen 1; moves; set_frozen 0; }

# Freezes the host shortly before it would remove the address itself.
partition_and_freeze() {
    ip link set to-$host down
    await '! ip -n $host address show to $address | grep -E "valid_lft ([3-9]|..)sec"'
    freeze
    ip link set to-$host up
}

broken_preferred() {
    local broken=$(tr abc bca <<<$host)
    printf '%s\n' "$preference" BindReadOnlyPaths=/bin/false:/usr/bin/python3 >/etc/systemd/system/$broken.service.d/preferred.conf
    sed -i "s|app/$broken|app/preferred|" /etc/systemd/system/$broken.service
    systemctl daemon-reload
    systemctl restart $broken
    await '[ $(journalctl -u $broken | grep -c "ignoring --priority") -ge 2 ]'
    await answers
    [ $(holdfast lease history address | grep -c app/preferred) = 2 ]
}

# Records if the condition $1 is true for two hosts. They are read one after the other, so check the first one again.
watch_overlaps() {
    set +x
    while sleep 0.1; do
        hosts=($(for host in a b c; do if $1 $host; then echo $host; fi; done))
        if [ ${#hosts[@]} -gt 1 ] && $1 ${hosts[0]}; then echo "$1 ${hosts[*]}" >>/overlaps; fi
    done
}
listens() { [ -n "$(ss --net $1 --no-header --listening --tcp)" ]; }
watch_overlaps has_address &
# A frozen service keeps its socket, but does nothing.
if [[ $faults != *freeze* ]]; then watch_overlaps listens & fi
systemctl start a b c
for fault in $faults; do
    await 'holdfast lease check address | grep "2 waiting" && answers'
    host=$(active)
    $fault
    fails 1 cat /overlaps
done

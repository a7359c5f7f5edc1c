# Commands find their agent after a new release, as root, and in containers that share /dev/shm.
for release in 1 2; do stack /app/$release <<<'web: pwd -P; sleep 999'; done
ln -s 1 /app/current
cd /app/current
setpriv --reuid 12345 holdfast-agent &
await 'holdfast-agent status 2>&1 | grep -x "stack /app/1 of user 12345"'
ln -sfn 2 /app/current
cd /app/2
exits 1 setpriv --reuid 12345 holdfast-agent
setpriv --reuid 12345 holdfast-agent restart web
await 'holdfast-agent logs web | grep /app/2'
holdfast-agent stop
wait $!

mkdir /stack
agents=()
for name in first second; do
    stack /$name <<<"$name: {command: id -u; id -G; sleep 999, user: 12345}"
    unshare --mount sh -ec "mount --bind /$name /stack; mount -t tmpfs -o ro none /tmp; cd /stack; exec env XDG_RUNTIME_DIR=/tmp holdfast-agent" &
    agents+=($!)
    inside() { nsenter --target $1 --mount --wd env XDG_RUNTIME_DIR=/tmp holdfast-agent "${@:2}"; }
    await "[ \$(inside $! logs $name | grep -c '$name: 12345\$') = 2 ]"
done
for agent in "${agents[@]}"; do inside $agent stop; done

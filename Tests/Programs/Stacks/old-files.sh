# The cleaner of /tmp leaves the sockets, the lock and the state of a running agent alone.
# Begin with an empty /tmp, because the files of other programs would be cleaned too.
mount -t tmpfs tmpfs /tmp
mkdir /tmp/project; cd /tmp/project
echo 'db: {command: systemd-notify --ready; exec sleep 999, notify: true}' >holdfast.yaml
holdfast-agent --state /tmp/state 2>/test/log &
await 'holdfast-agent status db'
mkdir /tmp/unused; touch /tmp/unused/file
files() { find /tmp/holdfast-* /tmp/state ! -type d | sort; }
files >/test/before
grep '/notify$' /test/before; grep 'socket.lock$' /test/before; grep 'agent.lock$' /test/before
# In a network of its own, the cleaner cannot see that the sockets are in use, as with PrivateTmp=yes.
printf '%s\n' 'd /tmp - - - 0' 'x /tmp/project' | unshare --net systemd-tmpfiles --clean -
[ ! -e /tmp/unused/file ]
files | diff /test/before -
holdfast-agent stop

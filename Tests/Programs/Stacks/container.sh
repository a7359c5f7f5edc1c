# As process 1, the agent runs a read-only ConfigMap, both as root and with an unknown user id.
stack /config/..data <<<'main: {command: id -u; exit 3, ends-stack: true}'
ln -s ..data/holdfast.yaml /config
chmod 2777 /config
cd /
exits 78 holdfast-agent --plugins /config
mount --bind --read-only /config /config
for user in 0 12345; do
    exits 3 unshare --fork --pid --mount-proc env -i PATH=$PATH setpriv --reuid $user holdfast-agent --plugins /config >/output
    grep "main.*: $user" /output
done

# The service takes its stack as a whole, an essential program delays the start unless it is parked, and a batch is no
# failure.
fails 1 systemctl start holdfast-agent
[ $(show ExecMainStatus holdfast-agent) = 78 ]
program a 'exec sleep 999'
program b 'exit 1' '"essential": true'
echo 'batch: sleep 1' >/etc/holdfast-agent/package.holdfast.yaml
systemctl start --no-block holdfast-agent
await 'show StatusText holdfast-agent | grep "b: .*status 1"'
[ $(show ActiveState holdfast-agent) = activating ]
program b 'exec sleep 999' '"essential": true, "needs": ["a"]'
holdfast-agent reload
await systemctl is-active holdfast-agent

program a 'exec sleep 999' '"needs": ["b"], "essential": true'
fails 1 holdfast-agent reload
started a 1
program b 'exec sleep 999'
cp /etc/holdfast-agent/{a.holdfast.yaml,holdfast.yml}
systemctl reload holdfast-agent
logged "ignoring holdfast.yml"
logged "restarted a, b" EVENT=reloaded
logged 'batch is ready' GENERATION=3 ATTEMPT=1
[ -z "$(journalctl -q EVENT=backing-off WORKER=batch)" ]

holdfast-agent stop b
systemctl restart holdfast-agent
holdfast-agent status | grep 'not healthy.*b: stopped on request'
fails 1 holdfast-agent stop 2>error
grep systemctl error

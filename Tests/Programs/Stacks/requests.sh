# No request for a job outlives its command.
cluster 1
systemctl start holdfastd@1
await holdfast account add app --role user --save /etc/holdfast/client.json
for host in a b; do
    stack /$host <<'END'
scheduler: {command: sleep 999, lease: scheduler}
invoices: {command: pwd >>/runs, job: true, manual: true, needs: scheduler}
db: {command: sleep 999, probe: test -e up}
export: {command: pwd >>/runs, job: true, manual: true, needs: db}
END
    holdfast-agent >log 2>&1 &
    await 'holdfast-agent status scheduler || holdfast-agent why scheduler | grep "held by"'
done
is_stopped() { holdfast-agent why $1 | grep 'starts only on request'; }
(cd /a; holdfast-agent start invoices)
for command in start restart 'start --no-wait'; do
    exits 3 holdfast-agent $command invoices
    is_stopped invoices
done

holdfast-agent start export 2>error &
await 'grep "waiting for export" error'
pkill -f 'holdfast-agent start export'
await is_stopped export
touch up
(cd /a; holdfast-agent stop scheduler)
await holdfast-agent status
[ "$(cat /runs)" = /a ]
holdfast-agent start invoices export
[ "$(xargs </runs)" = '/a /b /b' ]

# A job runs on three agents in turn, and a service on one of them.
cluster 1
systemctl start holdfastd@1
await holdfast account add app --role user --save /etc/holdfast/client.json
program migration 'flock -n /migration sleep 1 || touch /overlap; echo >>/migrated' '"job": true, "lease": "migration"'
program scheduler 'exec 9>/scheduler; flock -n 9 || touch /overlap; echo $HOST >>/hosts; exec sleep 999' \
    '"needs": ["migration"], "lease": "scheduler", "lease-duration": "10s", "essential": true'
for host in a b c; do systemd-run --unit $host --service-type notify -E HOST=$host holdfast-agent --socket /run/$host & done
wait
[ $(wc -l </migrated) = 3 ]
holdfast lease check migration | grep free
await '[ -s /hosts ]'
systemctl stop $(tail -n 1 /hosts)
await '[ $(sort -u /hosts | wc -l) = 2 ]'
kill -STOP $(show MainPID $(tail -n 1 /hosts))
await '[ $(sort -u /hosts | wc -l) = 3 ]'
[ ! -e /overlap ]

# An interrupted job runs again, and its users stop before its inputs.
program db 'exec sleep 999'
program job '[ ! -e /begun ] || exit 0; trap "exit 0" TERM; touch /begun; sleep 999 & wait' '"job": true, "after": ["db"]'
program web 'trap "sleep 1; exit 0" TERM; touch /serves; sleep 999 & wait' '"needs": ["job"]'
holdfast-agent 2>log &
await '[ -e /begun ]'
pkill -KILL -f '^guard-starter'
started job 2; started db 2
await '[ -e /serves ]'
kill $!
wait $!
grep -oE '(web|db) stopped' log | tail -n 1 | grep db

# The example's stack explains a killed database, recovers, and stops in order.
install -D -m 664 -t /stack example/*
chown -R nobody /stack
cd /stack
agent() { setpriv --reuid nobody holdfast-agent "$@"; }
setpriv --reuid nobody holdfast-agent run tests | grep 'tests.*0 of 0'
setpriv --reuid nobody holdfast-agent 2>log &
started web 1
engine signal postgres KILL
await 'grep "postgres failed.*status 137" log'
started web 2; started queue 1; started migration 1
curl -X POST 127.0.0.1:8000
await 'curl 127.0.0.1:8000 | grep "1 of 1"'
fails 1 engine signal migration HUP
fails 1 engine signal web NOTHING
pkill -x holdfast-agent
wait $!
grep -oE '(web|queue|postgres) stopped' log | tail -n 1 | grep postgres
grep 'received fast shutdown request' log

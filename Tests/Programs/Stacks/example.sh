# The example's stack explains a killed database, recovers, and stops in order. Two copies of it run as services.
install -D -m 664 -t /stack example/* example/.env
chown -R nobody /stack
cd /stack
agent() { setpriv --reuid nobody holdfast-agent "$@"; }
setpriv --reuid nobody holdfast-agent run tests | grep 'tests.*0 of 0'
setpriv --reuid nobody holdfast-agent 2>log &
started proxy 1
await agent status
engine signal postgres KILL
await 'grep "postgres failed.*status 137" log'
started web/1 2; started web/2 2; started queue/1 1; started queue/2 1; started migration 1
await 'curl -f 127.0.0.1:8000'
curl -X POST 127.0.0.1:8000
await 'curl 127.0.0.1:8000 | grep "1 of 1"'
agent start backup
grep 'CREATE TABLE public.orders' backup-???.sql
fails 1 engine signal migration HUP
fails 1 engine signal web NOTHING
pkill -x holdfast-agent
wait $!
grep -oE '(web/.|queue/.|postgres) stopped' log | tail -n 1 | grep postgres
grep 'received fast shutdown request' log

cp -a /stack /second
sed -i -e s/8000/8001/ -e s/810/820/ -e s/5440/5441/ /second/.env
for name in stack second; do
    (cd /$name; holdfast-agent unit --user nobody --no-sandbox >/etc/systemd/system/$name.service)
    systemctl start $name
done
for name in stack second; do (cd /$name; await holdfast-agent status); done
curl -X POST 127.0.0.1:8001 | grep 'of 2'
curl 127.0.0.1:8000 | grep 'of 1'
await 'journalctl -q -t holdfast-agent-second -u second | grep "web/1 is ready"'
cd /second
await 'holdfast-agent logs queue web | grep "queue/.: copy . has shipped"'
holdfast-agent logs | fails 1 grep ' stack\['
holdfast-agent stop queue
systemctl restart second
fails 1 holdfast-agent status queue >output
grep -E '^queue/2 +stopped' output
(cd /stack; holdfast-agent status queue)

# systemd reports whether a reload has worked.
systemctl reload second
mv .env away
fails 1 systemctl reload second
mv away .env

# A mistake stops only its own project, whose log is still found.
echo 'web: {neds: postgres}' >holdfast.yaml
fails 1 systemctl restart second
await 'holdfast-agent logs | grep "holdfast.yaml:1"'
engine history web | grep 'web/1 is ready'
(cd /stack; holdfast-agent status)

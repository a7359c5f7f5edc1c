# Units work for root with a sandbox, in a namespace of the journal and for a user, and logs finds their lines.
program web 'echo first; echo "$RUN$RUNTIME_DIRECTORY$STATE_DIRECTORY as $(id -un)"; exec sleep 999' '"user": "nobody", "essential": true'
holdfast-agent unit --user root >/etc/systemd/system/holdfast-agent.service
override holdfast-agent Environment=RUN=system Environment=HOLDFAST_OPTIONS=--listen=8081 LogNamespace=agent
systemctl start holdfast-agent
curl -f 127.0.0.1:8081/health/web
systemctl reload holdfast-agent
await 'holdfast-agent logs web | grep "web: system as nobody"'
[ $(holdfast-agent logs web -n 2 | wc -l) = 2 ]
await 'engine history web -n 1 | grep "web is ready"'
[ -z "$(journalctl -q --namespace agent -p warning -u holdfast-agent)" ]
kill -ABRT $(show MainPID holdfast-agent)
await 'holdfast-agent logs | grep "error: killed by SIGABRT"'
systemctl stop holdfast-agent

useradd --create-home --uid 4321 ada
program web 'seq 6000; echo "user unit of $(id -un)"; exec sleep 999'
holdfast-agent unit --user-unit | install -D -m 644 /dev/stdin /etc/systemd/user/mine.service
install -d -o ada /run/ada
override user@4321 PAMName= Environment=XDG_RUNTIME_DIR=/run/ada
override user-runtime-dir@4321 ExecStart= ExecStart=true
systemctl start user@4321
for verb in start reload; do XDG_RUNTIME_DIR=/run/ada setpriv --reuid ada systemctl --user $verb mine; done
await 'holdfast-agent logs --unit mine | grep "web: user unit of ada"'
logged 'exceeds its log lines per second' _UID=4321
await 'holdfast-agent logs --unit mine | grep "mine(user 4321).systemd.*Started"'

# A user's project has its own service too.
stack /project <<<'own: echo "in a project"; exec sleep 999'
holdfast-agent unit --user-unit >/etc/systemd/user/project.service
ada() { XDG_RUNTIME_DIR=/run/ada setpriv --reuid ada "$@"; }
ada systemctl --user start project
await ada holdfast-agent status own
await 'holdfast-agent logs own | grep "project(user 4321).*in a project"'

# A unit that runs as root refuses a file that another user can write.
stack /rooted <<<'web: sleep 999'
holdfast-agent unit --user root --no-sandbox >/etc/systemd/system/rooted.service
systemctl start rooted
chown nobody holdfast.yaml
holdfast-agent unit --user root 2>&1 >/dev/null | grep 'the unit will not start'
fails 1 systemctl reload rooted
fails 1 systemctl restart rooted
await 'journalctl -q -u rooted | grep "holdfast.yaml belongs to user"'

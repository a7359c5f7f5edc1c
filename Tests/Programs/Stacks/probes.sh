# A probe describes the present, and the program's own process.
stack /shop <<'END'
web: {command: busybox httpd -f -p 127.0.0.1:8000, probe: 'http://127.0.0.1:8000/page', probe-interval: 500ms}
mail: {command: sleep 999, needs: web}
pair: {command: sleep 999, copies: 2, probe: test ! -e broken.$HOLDFAST_COPY, probe-interval: 500ms}
END
touch page
holdfast-agent --listen 8081 >log 2>&1 &
await holdfast-agent status
page() { curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:8081/$1; }
rm page
await 'grep "web is failing: its probe fails: HTTP status 404" log'
fails 1 holdfast-agent status >output
grep -E '^web +failing' output; grep 'web: its probe fails' output
fails 1 holdfast-agent status web
[ "$(page health) $(page health/web) $(page health/mail)" = '503 503 200' ]
touch page
await holdfast-agent status
grep 'web passes its probe again' log
started web 1; started mail 1

# A program fails only with all its copies, and a restart begins with the failing one.
touch broken.2
await 'grep "pair/2 is failing" log'
holdfast-agent status; holdfast-agent status pair
touch broken.1
await '! holdfast-agent status pair'
rm broken.1
await holdfast-agent status pair
holdfast-agent restart pair >output 2>&1 &
await 'grep "pair/2 stopped" log'
started pair/1 1
rm broken.2
wait $!

# A renamed program waits for the port of its old process.
stack /renamed <<<'old: {command: busybox httpd -f -p 8003, stop-signal: SIGWINCH, stop-timeout: 1s, probe: "tcp://127.0.0.1:8003"}'
holdfast-agent >log 2>&1 &
await holdfast-agent status
sed -i s/^old/new/ holdfast.yaml
fails 1 holdfast-agent reload 2>error
grep 'old did not stop cleanly\|old was removed, but' error
grep 'new is ready' error
fails 1 grep 'in use' log

# Another project's server does not answer for a program, unless the stack itself probes that port twice.
stack /other <<'END'
web: {command: sleep 999, probe: 'http://localhost:8000/page'}
seed: {command: touch seeded, job: true, needs: web}
END
holdfast-agent >log 2>&1 &
await 'grep "web failed: the port 8000 of its probe is already in use" log'
[ ! -e seeded ]
echo "proxy: {command: sleep 999, probe: 'tcp://127.0.0.1:8000'}" >>holdfast.yaml
holdfast-agent reload
await '[ -e seeded ]'
echo "web: {command: sleep 999, probe: 'tcp://127.0.0.1:8002', copies: 2}" >holdfast.yaml
fails 78 holdfast-agent check 2>error
grep 'same port for several copies' error

cd /test
cluster 1
systemctl start holdfastd@1
await holdfast account add app --role user --save app.json
fails 1 holdfast lease run web --probe http://127.0.0.1:8000/page -- touch ran 2>error
grep 'port 8000 of its probe is already in use' error
[ ! -e ran ]
holdfast lease check web | grep free

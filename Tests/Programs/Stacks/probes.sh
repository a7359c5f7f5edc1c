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

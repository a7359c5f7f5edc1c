# Copies are restarted in turn, and keep their dependents running. A crash loop is never approved.
stack /shop <<'END'
web:
  command: test ! -e broken && exec busybox httpd -f -p 127.0.0.1:800$HOLDFAST_COPY
  probe: http://127.0.0.1:800${HOLDFAST_COPY}/holdfast.yaml
  copies: 2
front: {command: sleep 999, needs: web, probe: 'tcp://127.0.0.1:8001'}
loop: {command: sleep 1.5; exit 1, manual: true}
lost: {command: sleep 999, probe: 'http://127.0.0.1:8001/nothing', start-timeout: 500ms, manual: true}
END
http_proxy=http://127.0.0.1:9 holdfast-agent --listen 8081 >log 2>&1 &
await holdfast-agent status
fails 1 holdfast-agent start lost 2>error
grep 'HTTP status 404' error
holdfast-agent stop lost

# Records the status of the page $1 until the file `finished` exists.
poll() { rm -f finished; until [ -e finished ]; do curl -s -o /dev/null -w '%{http_code}\n' 127.0.0.1:8081/$1; sleep 0.05; done >answers & }
poll health
holdfast-agent restart web >output
touch finished; wait $!
[ "$(sort -u answers)" = 200 ]
[ "$(xargs <output)" = 'web/1 is ready web/2 is ready' ]
[ "$(grep -oE 'web/. (stopped|is ready)' log | tail -n 4 | xargs)" = 'web/1 stopped web/1 is ready web/2 stopped web/2 is ready' ]

sed -i 's/copies: 2/copies: 3/' holdfast.yaml
holdfast-agent reload | grep -x 'added web/3'
touch broken
fails 1 holdfast-agent restart web 2>error
grep 'not restarted.*web/2, web/3' error
holdfast-agent status web
started web/2 2; started web/3 1; started front 1
rm broken
holdfast-agent stop web | grep 'front has stopped'
fails 1 holdfast-agent start web/1
holdfast-agent start web
holdfast-agent logs web/2 front >output
grep 'web/2 is ready' output; grep 'front is ready' output; fails 1 grep 'web/3 is ready' output

holdfast-agent start loop
await 'grep "loop failed" log'
poll health/loop
await '[ $(grep -c "loop failed" log) = 2 ]'
touch finished; wait $!
[ "$(sort -u answers)" = 503 ]

# One stopped copy does not make a command fail for the dependents of the others.
stack /copies <<'END'
db: sleep 999
web: {command: sleep 999, needs: db, copies: 2}
front: {command: sleep 999, needs: web}
END
holdfast-agent --state state >log 2>&1 &
await holdfast-agent status front
holdfast-agent stop web/1
holdfast-agent restart db | grep 'front is ready'
holdfast-agent stop web
fails 1 holdfast-agent restart db web/1
started db 2

# A program stays stopped if it loses or gets its copies.
for change in 's/, copies: 2//' '/^web/s/}/, copies: 2}/'; do
    sed -i "$change" holdfast.yaml
    holdfast-agent reload || true
    fails 1 holdfast-agent status web
    holdfast-agent start web | grep ' is ready'
    holdfast-agent stop web
done

# Without a probe, a copy that fails after two seconds keeps a reload from replacing the others.
stack /queue <<'END'
queue: {command: 'echo $RELEASE >>starts; [ $RELEASE = broken ] && sleep 2 || sleep 999', env-file: .env, copies: 8}
END
echo RELEASE=old >.env
holdfast-agent >log 2>&1 &
agent=$!
await '[ $(grep -c old starts) = 8 ] && holdfast-agent status'
echo RELEASE=broken >.env
sed -i 's/sleep 2 /{ sleep 2; exit 1; } /' holdfast.yaml
for _ in 1 2; do
    fails 1 holdfast-agent reload 2>error
    grep 'not restarted.*queue/2' error
    [ $(grep -c 'queue/. stopped' log) = 1 ]
    holdfast-agent why queue/2 | grep 'new declaration'
done
# A signal replaces them too, at most a quarter at a time.
echo RELEASE=new >.env
kill -HUP $agent
await 'grep new starts'
holdfast-agent reload
[ $(grep -c new starts) = 8 ]
grep -oE 'queue/[2-8] (stopped|is ready)' log | awk '/stopped/ { if (++down > most) most = down } /ready/ && down { down-- } END { exit most > 2 }'
holdfast-agent reload | grep -x 'nothing that runs has changed'

# A failed migration costs no copy, and a copy that fails after it was approved ends the roll.
stack /late <<'END'
migration: {command: test ! -e bad, job: true}
web: {command: 'touch up.$HOLDFAST_COPY; exec sleep 999', probe: test -e up.$HOLDFAST_COPY -a ! -e hold.$HOLDFAST_COPY, after: migration, copies: 3}
END
holdfast-agent >log 2>&1 &
await holdfast-agent status
touch bad
fails 1 holdfast-agent restart migration web 2>error
grep 'not restarted.*web/1, web/2, web/3' error
rm bad
holdfast-agent restart migration
touch hold.2
holdfast-agent restart web 2>error &
await 'grep "web/2 stopped" log'
touch hold.1
await 'grep "web/1 is failing" log'
rm hold.2
fails 1 wait $!
grep 'not restarted.*web/3' error

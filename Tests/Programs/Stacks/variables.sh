# The agent reads files of variables as root, at the right times, and shows no value.
stack /shop <<'END'
make: {command: test -e .env || (umask 077; echo PASSWORD=sword1 >.env), job: true}
web: {command: echo "$PASSWORD $BIN" >>/tmp/web; exec sleep 999, needs: make, user: nobody, env-file: .env, environment: {BIN: '${HOME}/bin'}}
mail: {command: echo $PASSWORD >>/tmp/mail; exec sleep 999, needs: web, env-file: [.env]}
other: sleep 999
END
holdfast-agent check 2>&1 | grep 'warning: /shop/holdfast.yaml:2: web: .*/shop/.env'
holdfast-agent --listen 8081 >log 2>&1 &
started mail 1
await 'grep -x "sword1 /nonexistent/bin" /tmp/web'

echo PASSWORD=sword2 >.env
engine signal web KILL
started mail 2
await '[ $(wc -l </tmp/mail) = 2 ]'
holdfast-agent restart web
[ "$(xargs </tmp/mail)" = 'sword1 sword2 sword2' ]
holdfast-agent reload | grep -x 'nothing that runs has changed'
echo PASSWORD=sword3 >.env
holdfast-agent reload | grep -x 'restarted mail, web'

printf 'A=1\nPASSWORD="sword4\n' >.env
fails 78 holdfast-agent check 2>>errors
for command in reload 'restart other web'; do fails 1 holdfast-agent $command 2>>errors; done
[ $(grep -c '/shop/.env:2: a quote' errors) = 3 ]
started web 4; started other 1

# A job that runs again can change the file for all programs that wait for it.
echo PASSWORD=sword3 >.env
sed -i 's/^make:.*/make: {command: echo PASSWORD=sword5 >.env, job: true}/' holdfast.yaml
holdfast-agent reload
started mail 5
await 'grep "^sword5 " /tmp/web && grep -x sword5 /tmp/mail'

# A warning about a line reaches the operator.
echo 'PASSWORD=sword${six}' >.env
for command in reload 'restart web'; do holdfast-agent $command 2>&1 | tee -a errors | grep 'warning: /shop/.env:1: '; done

(holdfast-agent status --format json; holdfast-agent logs; curl '127.0.0.1:8081/?worker=web') >shown
fails 1 grep sword shown errors log

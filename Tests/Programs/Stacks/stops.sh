# A stop that fails or ends in a kill says so, SIGQUIT stops in order, and a program in the background gets a hint.
stack /stops <<'END'
stubborn: {command: trap '' TERM; touch stubborn; sleep 999, stop-timeout: 2s}
broken: {command: trap 'exit 3' TERM; touch broken; sleep 999 & wait, needs: stubborn}
daemon: {command: setsid -f sleep 999, manual: true}
END
holdfast-agent 2>log &
await 'rm stubborn'; await 'rm broken'
fails 1 holdfast-agent stop stubborn 2>error
grep 'stubborn did not stop cleanly: it was killed.*sleep had got the signal: raise stop-timeout' error
grep 'broken did not stop cleanly: .*status 3' error
fails 1 holdfast-agent start daemon 2>error
grep 'left sleep in the background.*foreground' error
holdfast-agent start stubborn
await 'rm stubborn'
fails 1 holdfast-agent stop 2>error
grep 'stubborn did not stop cleanly: it was killed' error
exits 1 wait $!
[ $(grep -c 'stubborn.*was killed' log) = 2 ]
fails 1 grep Another log

sed -i 's/stop-timeout: 2s/stop-timeout: 1h/' holdfast.yaml
holdfast-agent run stubborn 2>log &
await 'rm stubborn'
kill $!
await "grep 'waiting for stubborn to stop. Another SIGTERM kills stubborn at once' log"
kill $!
exits 1 wait $!
grep 'stubborn did not stop cleanly: it was killed without waiting' log

stack /quit <<'END'
db: trap 'echo db >>order; exit' TERM; touch db; sleep 999 & wait
web: {command: trap 'sleep 0.2; echo web >>order; exit' TERM; touch web; sleep 999 & wait, needs: db}
END
env --default-signal unshare --fork --pid --mount-proc holdfast-agent &
await '[ -e db -a -e web ]'
pkill -QUIT --parent $!
wait $!
[ "$(xargs <order)" = 'web db' ]

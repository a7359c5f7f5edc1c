# Pipes and files get every line, a stalled reader delays no stop, and a terminal gets colours.
stack /lines <<<'lines: {command: seq 300000; echo; echo problem >&2, raw-output: true, ends-stack: true}'
holdfast-agent 2>errors | (sleep 2; cmp - <(seq 300000; echo))
grep -x problem errors
holdfast-agent 2>&1 | grep -A 2 -x 300000 | grep -x problem

stack /stalled <<<'flood: yes'
mkfifo pipe
exec 3<>pipe
holdfast-agent >pipe 2>errors &
await holdfast-agent status
holdfast-agent restart flood
kill $!
wait $!
grep 'nobody reads it' errors

stack /terminal <<'END'
a: {command: 'test ! -t 0 -a -t 1 && seq 5000 && printf "\033[2J\033[31mred"', job: true}
longer-name: {command: echo last, needs: a, ends-stack: true}
END
TERM=xterm script --quiet --return --command holdfast-agent screen >/dev/null
grep -F $' a           |\e[0m \e[31mred\e[0m' screen
[ $(grep -c ' a  *|' screen) = 5001 ]

# An unfinished line appears, and its program continues it in place. Pipes get only whole lines.
stack /unfinished <<'END'
ask: printf 'Delete? '; until [ -e go ]; do sleep 0.1; done; printf '\r50%%'; until [ -e end ]; do sleep 0.1; done; echo ' done'; read -r answer
END
mkfifo keys
NO_COLOR=1 TERM=xterm script --quiet --flush --return --command holdfast-agent screen <>keys >/dev/null &
await "grep 'ask *| Delete? ' screen && holdfast-agent logs ask | grep 'ask: Delete? ' && grep ' healthy: ' screen"
touch go
await "grep '| 50%' screen"
touch end
await "grep '| 50% done' screen"
holdfast-agent stop
wait $!
fails 1 grep -e failed -e engine -e worker screen
rm go end
holdfast-agent >lines &
await "holdfast-agent logs ask | grep 'ask: Delete? '"
[ ! -s lines ]
holdfast-agent stop
wait $!

stack /limited <<<'lines: {command: seq 20000, raw-output: true, ends-stack: true, log-lines-per-second: 1000}'
holdfast-agent | (sleep 3; cmp - <(seq 20000))

stack /pipeline <<<'web: bash server | tee log'
echo 'trap "sleep 1; echo saved; exit" TERM; echo serving; while sleep 0.1; do :; done' >server
holdfast-agent &
await grep serving log
kill $!
wait $!
grep saved log

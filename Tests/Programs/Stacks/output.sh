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
a: {command: 'test -t 0 -a -t 1 && seq 5000 && printf "\033[2J\033[31mred"', job: true}
longer-name: {command: echo last, needs: a, ends-stack: true}
END
TERM=xterm script --quiet --return --command holdfast-agent screen >/dev/null
grep -F $' a           |\e[0m \e[31mred\e[0m' screen
[ $(grep -c ' a  *|' screen) = 5001 ]

stack /limited <<<'lines: {command: seq 20000, raw-output: true, ends-stack: true, log-lines-per-second: 1000}'
holdfast-agent | (sleep 3; cmp - <(seq 20000))

stack /pipeline <<<'web: bash server | tee log'
echo 'trap "sleep 1; echo saved; exit" TERM; echo serving; while sleep 0.1; do :; done' >server
holdfast-agent &
await grep serving log
kill $!
wait $!
grep saved log

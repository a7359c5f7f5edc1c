# Commands report edits, dependents, removals and the end of the agent, and use only the words of stacks.
stack /shop <<'END'
db: sleep 999
web: {command: test ! -e broken && exec sleep 999, needs: db}
seed: {command: 'true', job: true}
dirty: trap 'exit 3' TERM; sleep 999 & wait
last: trap 'echo goodbye; exit' TERM; sleep 999 & wait
END
holdfast-agent >log 2>&1 &
await holdfast-agent status
holdfast-agent status web | fails 1 grep db
fails 1 holdfast-agent status seed
fails 1 holdfast-agent status wep 2>error
grep 'did you mean web' error

holdfast-agent restart db 2>error | grep -x 'web is ready'
fails 1 grep reload error
touch broken
fails 1 holdfast-agent restart db 2>error
grep 'web has failed' error
holdfast-agent stop web

sed -i /^dirty/d holdfast.yaml
holdfast-agent restart db 2>&1 | grep "run 'reload'"
fails 1 holdfast-agent reload 2>error
grep 'dirty .*did not stop cleanly: .*3' error

for command in status 'why web' logs 'engine impact db' 'engine timeline'; do
    holdfast-agent $command >>words || true
    holdfast-agent $command --format json >>words || true
done
holdfast-agent --help-hidden >>words
holdfast-agent engine graph | grep -v classDef | sed 's/:::.*//' >>words
grep '"programs":.*"state":"stopped"' words
grep 'event=restarted .*program=db' log
holdfast-agent why seed --format json | grep '"state":"done"'
fails 1 grep -iE 'manifold|worker|parked|bounce|backing-off' words log

mkdir twice; (umask 022; echo 'a: x' | tee twice/{1,2}.holdfast.yaml)
fails 78 holdfast-agent check --plugins twice 2>error
grep '2.holdfast.yaml:1: a: .*1.holdfast.yaml' error

holdfast-agent logs -f >followed &
follower=$!
await 'grep "db is ready" followed'
holdfast-agent restart db
holdfast-agent stop
wait $follower
grep 'last: goodbye' followed
tail -n 1 followed | grep 'holdfast-agent: stopped'

# The stop of the agent interrupts a reload that waits.
echo 'db: sleep 999' >holdfast.yaml
holdfast-agent &
agent=$!
await holdfast-agent status
echo 'slow: {command: sleep 999, probe: "false"}' >>holdfast.yaml
holdfast-agent reload 2>error &
await 'holdfast-agent status | grep slow'
kill -KILL $agent
fails 1 wait $!
grep 'the agent has stopped' error

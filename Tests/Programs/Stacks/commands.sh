# Commands reach the stack of their folder, wait for the outcome, and tell it.
umask 002
for project in /shop /blog; do
    stack $project <<'END'
build: {command: cp /bin/sleep server, job: true}
web: {command: [./server, 999], needs: build}
mail: test ! -e broken && echo sending && sleep 999
cache: {command: sleep 999, manual: true}
seed: {command: echo >>seeded; test ! -e broken, needs: [web, cache], job: true, manual: true}
tests: {command: exit 7, needs: [web], manual: true, ends-stack: true}
END
    fails 1 holdfast-agent status
    exits 7 holdfast-agent run tests >output
    fails 1 grep sending output
    exits 78 holdfast-agent run nothing
    holdfast-agent &
    await holdfast-agent status
done
mkdir deep
(cd deep; holdfast-agent stop web 2>&1 | grep -x 'stack /blog')
fails 1 holdfast-agent status
(cd /shop; holdfast-agent status)
holdfast-agent restart web | grep -x 'web is ready'
fails 1 holdfast-agent stop web mial
holdfast-agent status web
holdfast-agent status | grep -E '^build +done +[0-9:]{8} '
fails 64 holdfast-agent engine park web
# A program with ends-stack is only a job if the run has not included it.
fails 1 holdfast-agent run tests 2>error
grep 'start tests' error
fails 1 holdfast-agent start tests 2>error
grep 'tests has failed: .*status 7' error
seq 100 | xargs -P 100 -I {} holdfast-agent status 2>&1 | cat >statuses
sort statuses | uniq -c
# Each status has the process id, unless the host was so busy that the worker reported its details too late. Only then
# can the worker still be busy with an earlier request.
late=$(grep -cE '^web +ready +[0-9:]+ +0 +(did not answer within|has not answered an earlier)' statuses || true)
[ $late = 0 ] || grep '^web .*did not answer within' statuses
[ $(grep -cE '^web +ready +[0-9:]+ +[0-9]+ +0' statuses) = $((100 - late)) ]
holdfast-agent logs mail | grep 'mail: sending'
holdfast-agent logs mail | grep 'holdfast-agent: mail is ready'
fails 1 holdfast-agent logs nothing

holdfast-agent start seed
holdfast-agent start seed | grep -x 'seed is done'
sed -i 's/server, 999/server, 998/' holdfast.yaml
holdfast-agent reload | grep -x 'restarted web'
[ $(wc -l <seeded) = 2 ]
touch broken
fails 1 holdfast-agent start seed
holdfast-agent why seed | grep 'only on request'
fails 1 holdfast-agent restart mail
echo 'new: {command: sleep 999, neds: web}' >>holdfast.yaml
fails 1 holdfast-agent reload 2>error
grep '/blog/holdfast.yaml:7: new: .*needs' error
kill $(jobs -p)
wait

stack /broken <<'END'
migrate: {command: exit 1, job: true}
tests: {command: 'true', needs: migrate, ends-stack: true}
END
exits 1 holdfast-agent run tests
exits 1 holdfast-agent run migrate 2>log
grep 'status 1 event=agent-stopped' log
echo 'release: {command: migrate, environment: {PATH: "bin:$PATH"}}' >>holdfast.yaml
[ $(holdfast-agent check 2>&1 | grep -c -e 'not expand' -e 'command repeats') = 2 ]

# A stopped stack hides the one above it, whatever the name of its file.
mkdir inner; cd inner
echo 'job: {command: exit 0, ends-stack: true}' >Procfile
holdfast-agent --file Procfile
fails 1 holdfast-agent status 2>error
grep '/broken/inner is not running' error

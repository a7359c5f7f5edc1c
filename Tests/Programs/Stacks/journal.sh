# Output ignores the log level and displaces no event, and can stay unchanged without a journal.
echo '{"log-level": "notice"}' >/etc/holdfast-agent.json
program noise 'until [ -e /go ]; do sleep 0.1; done; seq -f %0100g 50000; touch /done; exec sleep 999' '"log-lines-per-second": 10000'
program json 'echo "{\"a\": 1}"; exec sleep 999' '"raw-output": true'
systemctl start holdfast-agent
program syslog 'exec logger -t resolver -f /lines'
mkfifo /lines; exec 3<>/lines; echo "no servers" >&3
holdfast-agent reload
await "holdfast-agent logs | grep 'resolver: no servers'"
logged '^{"a": 1}$' -t json
program burst 'seq 20000; exec sleep 999'
holdfast-agent reload
logged ^20000$ -t burst
[ $(journalctl -q -t burst | wc -l) = 20000 ]
rm /etc/holdfast-agent/burst.*
program question 'printf "Continue? "; exec sleep 999'
holdfast-agent reload
await "holdfast-agent logs question | grep 'question: Continue?'"
kill -STOP $(show MainPID systemd-journald)
touch /go
await '[ -e /done ]'
holdfast-agent restart json
kill -CONT $(show MainPID systemd-journald)
logged 'asked to restart json'
logged dropped EVENT=lines-dropped
systemctl stop holdfast-agent
rm /etc/holdfast-agent/noise.*
unshare --fork --pid --mount-proc holdfast-agent >log &
await "grep -x '{.a.: 1}' log"
pkill --parent $!
wait $!

# Copies are found by their program's name, a wrong name is reported, and an empty line is no last output.
systemctl start holdfast-agent
program pair 'echo "copy $HOLDFAST_COPY"; exec sleep 999' 'copies: 2'
program blank 'echo reason; echo; exit 1' 'job: true'
fails 1 holdfast-agent reload 2>error
grep 'its last output: reason' error
await '[ $(journalctl -q -t pair | wc -l) = 2 ]'
journalctl -q -t pair/2 | grep 'copy 2'
holdfast-agent logs pair | grep 'pair/2: copy 2'
fails 1 holdfast-agent logs pair typo >shown 2>error
grep 'copy 1' shown
grep 'no lines of typo' error

# An agent starts, reloads, crashes and stops with PrivatePIDs=yes.
program web 'exec sleep 999' '"essential": true'
override holdfast-agent PrivatePIDs=yes WatchdogSec=8
systemctl start holdfast-agent
systemctl reload holdfast-agent
logged reloaded EVENT=reloaded
last=$(show WatchdogTimestampMonotonic holdfast-agent)
await "[ \$(show WatchdogTimestampMonotonic holdfast-agent) -gt $last ]"
[ $(show NRestarts holdfast-agent) = 0 ]
kill -ABRT $(show MainPID holdfast-agent)
await '[ $(show NRestarts holdfast-agent) = 1 ] && systemctl is-active holdfast-agent'
systemctl stop holdfast-agent
[ $(show Result holdfast-agent) = success ]
# systemd 257 decides at each start, by a race, whether it will wait for the agent at the stop. So try several times.
# If it does not wait, SIGKILL follows SIGTERM at once with KillMode=mixed (45 of 50 stops with 257.13). systemd 262 always waits.
program web 'trap "sleep 0.2; touch /run/stopped; exit" TERM; touch /run/started; sleep 999 & wait' '"essential": true'
for _ in {1..10}; do
    systemctl start holdfast-agent
    await 'rm /run/started'
    systemctl stop holdfast-agent
    rm /run/stopped
    [ $(show Result holdfast-agent) = success ]
done

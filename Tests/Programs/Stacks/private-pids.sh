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

# If the new release rejects the files, the package names each problem and leaves the old process running.
program web 'exec sleep 999'
systemctl start holdfast-agent
old=$(show MainPID holdfast-agent)
program web 'exec sleep 999' 'signal-to: everybody'
echo 'mail: {command: "true", stop-timeout: never-ever}' >/etc/holdfast-agent/mail.holdfast.yaml
dpkg -i holdfast-agent.deb 2>errors
for text in signal-to stop-timeout 'keeps running'; do grep "$text" errors; done
[ $(show MainPID holdfast-agent) = $old ]
holdfast-agent status | grep '^web  *ready'
program web 'exec sleep 999'
rm /etc/holdfast-agent/mail.*
dpkg -i holdfast-agent.deb
[ $(show MainPID holdfast-agent) != $old ]
holdfast-agent status | grep '^web  *ready'

# The agent reads the stack that the user means, names it, and prints the user's text as text.
program production 'touch /test/ran; exec sleep 999'
holdfast-agent check 2>&1 | grep -x 'stack /etc/holdfast-agent'
for file in Procfile web.holdfast.yaml; do
    mkdir -p "/my $file/deep"; cd "/my $file"
    echo 'web: sleep 999' >$file
    for command in run check; do
        fails 78 timeout 60 holdfast-agent $command 2>error
        grep -e "--file $file.*--plugins /etc/holdfast-agent" error
    done
    (cd deep; fails 78 holdfast-agent check 2>error; grep -e "--file '/my $file/$file'" error)
    holdfast-agent check --plugins /etc/holdfast-agent
done
[ ! -e /test/ran ]

mkdir /yml; cd /yml
printf '#!/bin/sh\r\nsleep 999\r\n' >windows
printf '#!/no/python\n' >orphan
chmod +x windows orphan
cat >holdfast.yml <<'END'
list: [./windows]
line: ./windows
orphan: ./orphan
slow: {command: sleep 999, notify: true, start-timeout: 100ms}
END
fails 1 holdfast-agent status 2>error
grep '/yml is not running' error
holdfast-agent check 2>warnings
grep -x 'stack /yml/holdfast.yml' warnings
[ $(grep -c -e CRLF -e 'interpreter /no/python' warnings) = 3 ]
holdfast-agent 2>log &
for text in /yml/holdfast.yml.was.loaded list.failed.*CRLF line.failed.*CRLF orphan.failed.*interpreter slow.failed.*start-timeout; do
    await "grep '$text' log"
done
holdfast-agent stop
printf '%s\n' 'web: {command: sleep 999, "\e[2J": 1}' >holdfast.yaml
fails 78 holdfast-agent check 2>error
grep -F '\u{1B}[2J' error
echo 'web: sleep 999' >holdfast.yaml
holdfast-agent check 2>&1 | grep 'ignoring holdfast.yml'

# systemd reads each path of a unit back unchanged.
folder=$'/odd %h $HOME "a\' \\ \r\t\n;'
stack_file=$folder/holdfast.yaml
mkdir "$folder" '/odd $bin%n'
echo 'web: {command: cat $CREDENTIALS_DIRECTORY/key >/test/key, job: true, essential: true}' >"$stack_file"
echo secret >'/odd %n key'
cp /usr/bin/holdfast-agent '/odd $bin%n'
'/odd $bin%n/holdfast-agent' unit --user root --no-sandbox --file "$stack_file" --credential 'key=/odd %n key' \
    >/etc/systemd/system/holdfast-agent.service
systemctl daemon-reload
systemctl start holdfast-agent
grep -x secret /test/key
holdfast-agent unit --user 'a%n' | grep -x 'User=a%%n'
for user in '' $'a\nExecStartPre=/bin/false' 'a\'; do fails 1 holdfast-agent unit --user "$user"; done

stack /reserved <<<'program-leases: sleep 999'
fails 78 holdfast-agent check 2>error
grep 'holdfast.yaml:1: program-leases: the agent itself uses this name' error

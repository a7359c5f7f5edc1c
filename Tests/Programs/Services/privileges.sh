# Without root, real programs that need privileges fail with the name of the option, and work with that option.
cluster 1
systemctl start holdfastd@1
await holdfast account add app --role user --save /app.json
chown nobody /app.json
run() { HOLDFAST_CONFIG=/app.json setpriv --reuid nobody --regid nogroup --clear-groups holdfast lease run job "$@"; }

mail='echo report | /usr/sbin/sendmail root'
fails 75 run -- sh -c "$mail" 2>error
grep 'killed postdrop' error; grep -- --allow-new-privileges error
run --allow-new-privileges -- sh -c "$mail"
grep -r report /var/spool/postfix/maildrop

install /usr/bin/python3 /usr/local/bin/server
setcap cap_net_bind_service+ep /usr/local/bin/server
listen='import socket; socket.create_server(("127.0.0.1", 80))'
fails 1 run -- server -c "$listen" 2>error
grep 'Permission denied' error; grep -- --allow-new-privileges error
run --allow-new-privileges -- server -c "$listen"

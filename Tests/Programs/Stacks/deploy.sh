# The guide's steps for a deployment lose no request, and a server that breaks later is noticed.
install -D -t /srv/shop example/* example/.env
chown -R nobody /srv/shop
cd /srv/shop
holdfast-agent unit --user nobody --no-sandbox >/etc/systemd/system/shop.service
systemctl start shop
await holdfast-agent status
(until [ -e finished ]; do curl -s -o /dev/null -w '%{http_code}\n' 127.0.0.1:8000 || true; done >answers) &
both() { for _ in 1 2 3 4; do curl -fsS "$@"; done; }

echo 'ALTER TABLE orders ADD COLUMN IF NOT EXISTS paid boolean;' >>migration.sql
sed -i -e 's/WHERE shipped/WHERE paid/' -e 's/are shipped/are paid/' web.py
holdfast-agent restart migration && holdfast-agent restart web
[ $(both 127.0.0.1:8000 | grep -c 'are paid') = 4 ]

echo 'import nothing' >>web.py
fails 1 holdfast-agent restart web 2>error
grep 'not restarted.*web/2' error
holdfast-agent status
fails 1 holdfast-agent status web/1

# This release starts, but answers each request with an error.
sed -i '$s/.*/application = lambda *_: 1 \/ 0/' web.py
await 'holdfast-agent logs web/1 | grep ZeroDivisionError'
both 127.0.0.1:8000
sed -i '$d' web.py
holdfast-agent restart web

echo "ADMIN_PASSWORD='new\${secret}'" >web.env
systemctl reload shop
both -H 'X-Password: new${secret}' 127.0.0.1:8000/admin
fails 22 curl -fsS -H 'X-Password: change-me' 127.0.0.1:8000/admin
started postgres 1; started proxy 1; started queue/1 1

touch finished; wait $!
[ "$(sort -u answers)" = 200 ]

# Without the proxy's checks, each further error in the log is that of a probe.
holdfast-agent stop proxy
holdfast-agent status web
setpriv --reuid nobody psql -h /tmp -p 5440 postgres -c 'ALTER TABLE orders DROP COLUMN paid'
await '! holdfast-agent status web'
for copy in web/1 web/2; do
    await "holdfast-agent logs $copy | grep 'is failing'"
    holdfast-agent logs $copy | sed '/is failing/q' | grep -c 'UndefinedColumn' | grep -x '[123]'
done

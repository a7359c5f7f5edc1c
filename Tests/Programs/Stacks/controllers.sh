# Controllers with one secret found a cluster under systemd, and one of them replaces its lost data.
dpkg -i holdfast.deb
cd /var/lib/holdfast
holdfastd secret create --directory . 127.0.0.1:1707{1,2,3}
for n in 1 2 3; do
    install -D -m 600 secret.json $n/secret.json
    cat >$n/holdfastd.json <<END
{"data-directory": "data", "cluster-secret": "secret.json", "address": "127.0.0.1:1707$n",
 "controllers": ["127.0.0.1:17071", "127.0.0.1:17072", "127.0.0.1:17073"]}
END
done
systemctl start holdfastd@1
await 'show StatusText | grep "volume is mounted.*holdfastd create"'
fails 1 holdfastd health --config 1/holdfastd.json
systemctl start holdfastd@2 holdfastd@3
holdfastd create --config 1/holdfastd.json
for n in 1 2 3; do await holdfastd health --config $n/holdfastd.json; done
holdfast lease claim db --holder a --for 1h
systemctl stop holdfastd@1
rm -r 1/data
systemctl start holdfastd@1
await holdfastd health --config 1/holdfastd.json
exits 3 holdfast lease claim db --holder b

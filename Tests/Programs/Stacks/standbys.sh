# A standby takes over with the present variables, and only while its files are valid.
cluster 1
systemctl start holdfastd@1
await holdfast account add app --role user --save /etc/holdfast/client.json
for host in a b; do
    stack /$host <<<'web: {command: echo $PASSWORD $MODE >seen; exec sleep 999, lease: web, env-file: .env, environment: {MODE: old}}'
    echo PASSWORD=old >.env
    holdfast-agent >log 2>&1 &
    await 'holdfast-agent status web || holdfast-agent why web | grep "held by"'
done
sed -i 's/MODE: old/MODE: new/' holdfast.yaml
holdfast-agent reload
mv .env web.env
sed -i 's/ .env/ web.env/' holdfast.yaml
holdfast-agent reload
echo 'PASSWORD="new' >web.env
await 'grep "not competing for the lease web: .*web.env:1: a quote" log'
(cd /a; holdfast-agent stop web)
holdfast lease check web | grep free
echo PASSWORD=new >web.env
await 'grep -x "new new" seen'

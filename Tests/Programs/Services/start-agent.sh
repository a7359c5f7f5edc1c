# Starts the controller and the agent that supervisors.py uses.
install -D -t /services /test/*.py
dpkg -i holdfast-agent.deb
cluster 1
systemctl start holdfastd@1
await holdfast account add app --role user --save /app.json
echo 'idle: sleep infinity' >/etc/holdfast-agent/holdfast.yaml
override holdfast-agent Environment=HOLDFAST_CONFIG=/app.json
systemctl start holdfast-agent

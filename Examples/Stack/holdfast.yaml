# yaml-language-server: $schema=../../Packaging/holdfast.schema.json
initdb:
  command: test -d data || "$(pg_config --bindir)/initdb" --auth peer data
  job: true
postgres:
  command: $(pg_config --bindir)/postgres -D data -k $PGHOST -h ''
  env-file: .env
  needs: [initdb]
  notify: true
  stop-signal: SIGINT
migration:
  command: psql -v ON_ERROR_STOP=1 -f migration.sql
  env-file: .env
  needs: [postgres]
  job: true
# With `after`, the servers keep running during a migration. Only they read web.env, so a new password restarts nothing else.
web:
  command: gunicorn --bind 127.0.0.1:$WEB_PORTS$HOLDFAST_COPY web:application
  env-file: [.env, web.env]
  needs: [postgres]
  after: [migration]
  copies: 2
  probe: http://127.0.0.1:${WEB_PORTS}${HOLDFAST_COPY}
  watchdog: 15s
proxy:
  command: /usr/sbin/haproxy -db -f haproxy.cfg
  env-file: .env
  after: [web]
  probe: tcp://127.0.0.1:${PORT}
  stop-signal: SIGUSR1
# This program connects each time, so it can keep running while PostgreSQL restarts.
queue:
  command: while sleep 1; do psql -qAtc "UPDATE orders SET shipped = true WHERE NOT shipped RETURNING 'copy $HOLDFAST_COPY has shipped an order'"; done
  env-file: .env
  after: [postgres, migration]
  copies: 2
# The dump gets its final name only when it is complete.
backup:
  command: pg_dump --file backup.part && mv backup.part "backup-$(date --date "$HOLDFAST_SCHEDULED" +%a).sql"
  env-file: .env
  needs: [postgres]
  schedule: "0 3 * * *"
tests:
  command: curl -fsS --noproxy '*' 127.0.0.1:$PORT | grep shipped
  env-file: .env
  needs: [proxy]
  manual: true
  ends-stack: true

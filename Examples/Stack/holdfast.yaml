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
  command: psql -c 'CREATE TABLE IF NOT EXISTS orders (shipped boolean DEFAULT false)'
  env-file: .env
  needs: [postgres]
  job: true
web:
  command: gunicorn --bind 127.0.0.1:$PORT web:application
  env-file: .env
  needs: [postgres, migration]
  probe: http://127.0.0.1:${PORT}
  watchdog: 15s
# This program connects each time, so it can keep running while PostgreSQL restarts.
queue:
  command: while sleep 1; do psql -qAtc "UPDATE orders SET shipped = true WHERE NOT shipped RETURNING 'copy $HOLDFAST_COPY has shipped an order'"; done
  env-file: .env
  after: [postgres, migration]
  copies: 2
tests:
  command: curl -fsS --noproxy '*' 127.0.0.1:$PORT | grep shipped
  env-file: .env
  needs: [web]
  manual: true
  ends-stack: true

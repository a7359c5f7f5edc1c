# yaml-language-server: $schema=../../Packaging/holdfast.schema.json
x-database: &database {PGHOST: /tmp, PGPORT: 5440, PGDATABASE: postgres}

initdb:
  command: test -d data || "$(pg_config --bindir)/initdb" --auth peer data
  job: true
postgres:
  command: $(pg_config --bindir)/postgres -D data -k $PGHOST -h ''
  environment: *database
  needs: [initdb]
  notify: true
  stop-signal: SIGINT
migration:
  command: psql -c 'CREATE TABLE IF NOT EXISTS orders (shipped boolean DEFAULT false)'
  environment: *database
  needs: [postgres]
  job: true
web:
  command: gunicorn --bind 127.0.0.1:8000 web:application
  environment: *database
  needs: [postgres, migration]
  probe: curl -fsS --noproxy '*' 127.0.0.1:8000
  watchdog: 15s
# This program connects each time, so it can keep running while PostgreSQL restarts.
queue:
  command: while sleep 1; do psql -qAtc "UPDATE orders SET shipped = true WHERE NOT shipped RETURNING 'shipped an order'"; done
  environment: *database
  after: [postgres, migration]
tests:
  command: curl -fsS --noproxy '*' 127.0.0.1:8000 | grep shipped
  needs: [web]
  manual: true
  ends-stack: true

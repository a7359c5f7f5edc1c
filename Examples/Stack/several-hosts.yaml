# yaml-language-server: $schema=../../Packaging/holdfast.schema.json
# All hosts run this file, and share the folder `data`. The host that holds the lease `orders` runs the database and the web server.
x-database: &database {PGHOST: /tmp, PGPORT: 5440, PGDATABASE: postgres}

# The hosts run this job in turn, so only the first one creates the database.
initdb:
  command: test -f data/PG_VERSION || "$(pg_config --bindir)/initdb" --auth peer data
  job: true
  lease: orders-setup
postgres:
  command: $(pg_config --bindir)/postgres -D data -k $PGHOST -h ''
  environment: *database
  needs: [initdb]
  notify: true
  stop-signal: SIGINT
  lease: orders
  lease-duration: 15s
# This job runs once in each tenure.
migration:
  command: psql -c 'CREATE TABLE IF NOT EXISTS orders (shipped boolean DEFAULT false)'
  environment: *database
  needs: [postgres]
  job: true
# The lease covers this program through the migration.
web:
  command: gunicorn --bind 0.0.0.0:8000 web:application
  environment: *database
  needs: [migration]
  probe: http://127.0.0.1:8000
  watchdog: 15s
# This job runs each night on the host with the database, and a takeover does not repeat it.
backup:
  command: pg_dump --file backup.part && mv backup.part "backup-$(date --date "$HOLDFAST_SCHEDULED" +%a).sql"
  environment: *database
  needs: [postgres]
  schedule: "0 3 * * *"

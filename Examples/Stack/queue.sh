# Ships the open orders. It connects each time, so it can keep running while PostgreSQL restarts.
while sleep 1; do psql -qAtc "UPDATE orders SET shipped = true WHERE NOT shipped RETURNING 'shipped an order'"; done

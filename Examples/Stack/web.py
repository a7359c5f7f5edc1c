"""Counts visits in PostgreSQL and in Redis."""
import os

import psycopg2
import redis

database = psycopg2.connect(host=os.environ["DATA"], dbname="postgres")
cache = redis.Redis(unix_socket_path=os.environ["DATA"] + "/redis.socket")


def application(request, respond):
    is_visit = request["PATH_INFO"] == "/"
    with database, database.cursor() as cursor:
        if is_visit:
            cursor.execute("INSERT INTO visits VALUES (now())")
        cursor.execute("SELECT count(*) FROM visits")
        text = f"visits: {cursor.fetchone()[0]} in PostgreSQL, {cache.incr('visits', int(is_visit))} in Redis\n"
    respond("200 OK", [("Content-Type", "text/plain")])
    return [text.encode()]

"""Takes an order for each POST request, and counts the shipped ones. /admin needs a password."""
import hmac
import os

import psycopg2

database = psycopg2.connect("")


def is_admin(request: dict[str, str]) -> bool:
    password = os.environ.get("ADMIN_PASSWORD", "")
    given = request.get("HTTP_X_PASSWORD", "")
    return bool(password) and hmac.compare_digest(given.encode("latin-1"), password.encode())


def application(request, respond):
    if request["PATH_INFO"] == "/admin" and not is_admin(request):
        respond("403 Forbidden", [])
        return []
    with database, database.cursor() as cursor:
        if request["REQUEST_METHOD"] == "POST":
            cursor.execute("INSERT INTO orders DEFAULT VALUES")
        cursor.execute("SELECT count(*) FILTER (WHERE shipped), count(*) FROM orders")
        text = "%d of %d orders are shipped\n" % cursor.fetchone()
    respond("200 OK", [("Content-Type", "text/plain")])
    return [text.encode()]

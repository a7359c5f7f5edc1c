"""Takes an order for each POST request, and counts the shipped ones."""
import psycopg2

database = psycopg2.connect("")


def application(request, respond):
    with database, database.cursor() as cursor:
        if request["REQUEST_METHOD"] == "POST":
            cursor.execute("INSERT INTO orders DEFAULT VALUES")
        cursor.execute("SELECT count(*) FILTER (WHERE shipped), count(*) FROM orders")
        text = "%d of %d orders are shipped\n" % cursor.fetchone()
    respond("200 OK", [("Content-Type", "text/plain")])
    return [text.encode()]

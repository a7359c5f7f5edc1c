"""Compares the p99 of claims with ten open pages and with none, in ten alternations."""
import math, statistics, time

from support import Browser, Cluster

VIEWS = ["cluster", "leases", "workers", "leases/search=x9"]


def p99():
    latencies = cluster.load("--mix claim=1 --rate 200 --for 10s")["latencies"]
    return next(row["p99-ms"] for row in latencies if row["outcome"] == "granted")


def set_pages(are_open):
    for number, window in enumerate(page.window_handles):
        page.switch_to.window(window)
        page.get(f"https://{cluster.addresses[number % 3 + 1]}/#{VIEWS[number % 4]}" if are_open else "about:blank")
        if are_open: page.expect("healthy")
    time.sleep(2)


with Cluster() as cluster, Browser(is_idle=True) as page:
    cluster.load("--leases 20000 --claim-time 1h --mix extend=1 --rate 100 --for 1s")
    for number in range(10):
        if number > 0: page.switch_to.new_window("window")
        page.log_in(cluster.addresses[number % 3 + 1], cluster.token)
        page.expect("healthy")
    ratios = []
    for _ in range(10):
        set_pages(False)
        without = p99()
        set_pages(True)
        ratios.append(math.log((with_pages := p99()) / without))
        print(f"p99 without pages {without:.2f} ms, with ten pages {with_pages:.2f} ms", flush=True)
mean, margin = statistics.mean(ratios), 2.262 * statistics.stdev(ratios) / math.sqrt(10)
print(f"ratio {math.exp(mean):.2f}, 95 % interval {math.exp(mean - margin):.2f} to {math.exp(mean + margin):.2f}")

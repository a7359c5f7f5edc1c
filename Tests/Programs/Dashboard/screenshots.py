"""Writes screenshots of all views to run/screenshots, and copies some of them to docs/images. Fails if content does not fit."""
import pathlib, shutil

from support import Browser, Cluster

FOLDER = pathlib.Path("run/screenshots")
FOR_DOCS = ["cluster-full-wide-light", "workers-alarm-wide-dark", "leases-full-narrow-light"]


def save(name):
    for size, width in [("wide", 1280), ("narrow", 390)]:
        for scheme in ["light", "dark"]:
            page.emulate(width, scheme, 600)
            height = page.execute_script("return document.querySelector('dialog[open]') ? 900 : document.documentElement.scrollHeight")
            page.emulate(width, scheme, min(height, 1700 if size == "narrow" else 1100))
            page.save_screenshot(f"{FOLDER}/{name}-{size}-{scheme}.png")
            assert not page.overflowing(), page.overflowing()
    page.emulate(1280, "light")


def save_views(state, lease_text):
    for view, text in [("Cluster", "Changes of the leader"), ("Workers", "lease-manager"), ("Leases", lease_text)]:
        page.click(view)
        page.expect(text, "#view")
        save(f"{view.lower()}-{state}")


FOLDER.mkdir(parents=True, exist_ok=True)
with Cluster() as cluster, Browser() as page:
    page.get(f"https://{cluster.addresses[1]}/")
    save("log-in")
    page.log_in(cluster.addresses[1], cluster.token)
    page.expect("healthy")
    save_views("empty", "No lease")
    page.click("Cluster")
    cluster.load("--prefix app --leases 60000 --claim-time 1h --mix claim=1,extend=9 --schedule 20s:400,20s:1000,20s:600")
    save_views("full", "app-")
    page.type("search", "x59999\n")
    page.click("app-x59999")
    page.expect("Held since", "#details")
    save("lease")
    page.click("Revoke at once")
    save("confirmation")
    for text in ["Cancel", "Close", "Workers"]: page.click(text)
    cluster.holdfast("engine", "park", "leader-flag", "--controller", "1")
    cluster.kill(3)
    for text in ["is parked", "cannot be reached"]: page.expect(text)
    save("workers-alarm")
    page.click("global-clock-updater")
    page.expect("Timeline", "#details")
    save("worker")
for name in FOR_DOCS: shutil.copy(f"{FOLDER}/{name}.png", f"docs/images/dashboard-{name.split('-')[0]}.png")

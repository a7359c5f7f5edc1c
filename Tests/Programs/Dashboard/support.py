"""Three real controllers and a real browser, for the tests and the screenshots of the dashboard."""
import contextlib, json, os, pathlib, signal, ssl, subprocess, sys, tempfile, urllib.request

from selenium import webdriver
from selenium.common.exceptions import ElementClickInterceptedException, NoSuchElementException, StaleElementReferenceException
from selenium.webdriver.chrome.service import Service

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "Support/Python"))
import local_cluster
from waiting import wait_for

os.environ["PATH"] = os.path.abspath(os.environ.get("HOLDFAST_PROGRAMS", ".build/debug")) + os.pathsep + os.environ["PATH"]
WAIT = int(os.environ.get("HOLDFAST_WAIT", 60))


def eventually(condition, description):
    """Returns the first true value of `condition`. Fails after `WAIT` seconds, with the text that `description` returns."""
    errors_during_updates = (ElementClickInterceptedException, NoSuchElementException, StaleElementReferenceException)
    return wait_for(description, condition, WAIT, ignoring=errors_during_updates)


class Cluster(local_cluster.Cluster, contextlib.ExitStack):
    def __init__(self):
        contextlib.ExitStack.__init__(self)
        super().__init__(pathlib.Path(self.enter_context(tempfile.TemporaryDirectory())), self, name="dashboard")
        self.addresses, self.token = dict(enumerate(self.configuration["controllers"], 1)), self.configuration["token"]
        self.environment = os.environ | {"HOLDFAST_CONFIG": f"{self.folder}/client.json"}
        for id in self.addresses: self.wait_until_ready(id)
        eventually(lambda: self.run("cluster", "transfer", "1").returncode == 0, lambda: "controller 1 does not become the leader")

    def wait_until_ready(self, id):
        def is_ready():
            with contextlib.suppress(OSError), urllib.request.urlopen(f"https://{self.addresses[id]}/ready", timeout=5, context=ssl._create_unverified_context()):
                return True
        eventually(is_ready, lambda: f"controller {id} is not ready")

    def start(self, id, *wrapper):
        super().start(id, *wrapper)
        self.callback(self.kill, id)

    def kill(self, id):
        process = self.controllers[id - 1]
        if process.poll() is not None: return
        # A wrapper cleans up and ends when its child has ended.
        children = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        os.kill(int(children[0]) if children else process.pid, signal.SIGKILL)
        process.wait()

    def run(self, *arguments):
        return subprocess.run(["holdfast", *arguments, "--format", "json"], capture_output=True, env=self.environment)

    def holdfast(self, *arguments):
        result = self.run(*arguments)
        assert result.returncode == 0, result.stdout + result.stderr
        return json.loads(result.stdout)

    def load(self, arguments):
        """Runs `leaseclaimer`."""
        subprocess.run(["leaseclaimer", "run", *arguments.split()], capture_output=True, env=self.environment)


class Browser(webdriver.Chrome):
    def __init__(self):
        options = webdriver.ChromeOptions()
        # Chromium's sandbox does not work for root or in most containers.
        for argument in ["--headless", "--no-sandbox", "--disable-dev-shm-usage", "--window-size=1280,900"]: options.add_argument(argument)
        options.accept_insecure_certs = True
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        service = Service("/usr/bin/chromedriver")
        super().__init__(service=service, options=options)

    def find(self, selector): return self.find_element("css selector", selector)

    def expect(self, text, selector="body", is_shown=True):
        eventually(lambda: (text in self.find(selector).text) == is_shown, lambda: f"{text!r} is {'not ' * is_shown}in:\n{self.find(selector).text}")

    def click(self, text):
        """Clicks the link or button with this text. If dialogs are open, only the topmost one is searched."""
        script = """
            const scope = [...document.querySelectorAll('dialog[open]')].at(-1) ?? document
            return [...scope.querySelectorAll('a, button:enabled')].find(each => each.checkVisibility() && each.textContent === arguments[0])"""
        eventually(lambda: self._try_click(self.execute_script(script, text)), lambda: f"cannot click {text!r} in:\n{self.find('body').text}")

    def click_element(self, selector):
        eventually(lambda: self._try_click(self.find(selector)), lambda: f"cannot click {selector!r} in:\n{self.find('body').text}")

    def _try_click(self, element):
        """Clicks with the mouse, and returns whether the element got the click.

        ChromeDriver first computes a position and then clicks there. If the page moves in between, for example because an alarm
        appears, the click misses without an error. The listener cancels such a click, so that it cannot activate another element.
        """
        if element is None: return False
        self.execute_script("""
            const element = arguments[0]
            window.clickCheck = {
                didHit: false,
                handleEvent(event) {
                    this.didHit = element.contains(event.target)
                    if (this.didHit) return
                    event.preventDefault()
                    event.stopPropagation()
                },
            }
            addEventListener('click', clickCheck, { capture: true })""", element)
        try:
            element.click()
        finally:
            did_hit = self.execute_script("removeEventListener('click', clickCheck, { capture: true }); return clickCheck.didHit")
        return did_hit

    def type(self, name, text):
        field = self.find(f"[name={name}]")
        field.clear()
        field.send_keys(text)

    def log_in(self, address, token, account="admin"):
        self.get(f"https://{address}/")
        self.type("account", account)
        self.type("token", token + "\n")

    def emulate(self, width, scheme, height=900):
        self.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600})
        self.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def overflowing(self):
        """Returns the start of each element that is wider than its space. Only the graph may scroll sideways."""
        return self.execute_script("""
            return [...document.querySelectorAll('html, .card, dialog[open], td')]
                .filter(each => each.scrollWidth > each.clientWidth + 1).map(each => each.outerHTML.slice(0, 200))""")

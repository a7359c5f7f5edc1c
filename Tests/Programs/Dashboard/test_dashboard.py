"""Tests the dashboard in Chromium, with three real controllers. Each test fails if the browser's console has a message."""
import base64, json, re, signal, ssl, subprocess, unittest, urllib.request

from selenium.webdriver import Keys

from support import Browser, Cluster, eventually


class DashboardTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls): cls.page = cls.enterClassContext(Browser())

    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.page.emulate(1280, "light")
        self.expects_refused_connections = False

    def tearDown(self):
        self.page.get("about:blank")
        messages = [entry["message"] for entry in self.page.get_log("browser")]
        # Chromium itself logs each failed attempt to connect, and a page cannot prevent that.
        self.assertEqual([text for text in messages if not (self.expects_refused_connections and "WebSocket connection to" in text)], [])

    def log_in(self, id=2, role=None, models=()):
        options = [f"--model={model}" for model in models]
        token = self.cluster.holdfast("account", "add", "alice", "--role", role, *options)["token"] if role else self.cluster.token

        def attempt():
            self.page.log_in(self.cluster.addresses[id], token, "alice" if role else "admin")
            eventually(lambda: self.page.find("nav").is_displayed() or self.page.find("#log-in-error").text, lambda: "the log-in has no result")
            # A follower with a slow disk may not know a new account yet.
            return not role or self.page.find("nav").is_displayed()
        eventually(attempt, lambda: self.page.find("body").text)
        self.page.expect("The cluster is healthy")

    def claim(self, lease, holder="a", model="controller"):
        self.cluster.holdfast("lease", "claim", lease, "--holder", holder, "--model", model, "--for", "1h", "--timeout", "1m")

    def test_a_wrong_token_is_rejected_and_a_correct_one_lasts_until_the_log_out(self):
        self.page.log_in(self.cluster.addresses[1], "wrong")
        self.page.expect("The account or the token is wrong")
        self.log_in()
        self.page.refresh()
        self.page.expect("3 of 3 controllers")
        self.assertNotIn(self.cluster.token, self.page.current_url + self.page.page_source)
        self.assertEqual(self.page.execute_script("return localStorage.length + document.cookie.length"), 0)
        self.page.click("Log out")
        self.page.refresh()
        self.page.expect("Log in", "h2")

    def test_a_user_can_only_look_and_is_logged_out_when_the_token_is_revoked(self):
        self.claim("db")
        self.log_in(role="user")
        self.cluster.holdfast("engine", "park", "metrics", "--controller", "3")
        self.page.expect("metrics of controller 3 is parked")
        self.page.expect("parked on request", is_shown=False)
        self.page.click("Workers")
        self.page.expect("This view needs the role operator")
        self.page.click("Leases")
        self.page.click("db")
        self.page.expect("Pinning and revoking need the role operator")
        self.cluster.holdfast("account", "remove", "alice")
        self.page.expect("Your token is no longer valid")
        self.assertEqual(self.page.execute_script("return sessionStorage.length + document.querySelectorAll('td').length"), 0)

    def test_the_page_follows_a_change_of_leader_and_a_restarted_controller_has_the_history(self):
        self.log_in()
        self.page.expect("Controller 1 leads")
        for number in range(10): self.claim(f"lease-{number}")
        eventually(lambda: self.page.execute_script("return /Highest: (?!0\\n)/.test(document.querySelector('.charts .card').innerText)"), lambda: "no claims")
        self.cluster.holdfast("cluster", "transfer", "2")
        self.page.expect("Controller 2 leads")
        self.cluster.kill(3)
        self.page.expect("Controller 3 cannot be reached")
        self.cluster.start(3)
        self.cluster.wait_until_ready(3)
        self.page.expect("The cluster is healthy")
        self.log_in(3)
        self.page.expect("controller 1", "#view > .card:last-child")
        self.page.expect("Highest: 0\n", ".charts .card", is_shown=False)

    def test_the_page_offers_other_controllers_while_its_own_is_down_and_then_reconnects(self):
        self.expects_refused_connections = True
        self.log_in()
        self.cluster.kill(2)
        self.page.expect("This controller cannot be reached")
        self.page.expect("Open the page of controller 3")
        self.cluster.start(2)
        self.page.expect("The cluster is healthy")
        for id in (1, 3): self.cluster.kill(id)
        self.page.expect("Critical: Controller 2 knows of no leader")

    def test_a_wrong_clock_is_named_and_each_alarm_is_in_the_guide(self):
        self.log_in()
        self.cluster.kill(3)
        # With libfaketime 0.9.10 in LD_PRELOAD instead of this command, a program of Swift 6.3.1 loses its arguments.
        self.cluster.start(3, "faketime", "-m", "--exclude-monotonic", "-f", "+3h")
        self.page.expect("The clock of controller 3 is 3 hours ahead")
        link = eventually(lambda: self.page.find(".alarm[data-key^=ClockWrong] a:last-child").get_attribute("href"), lambda: "the alarm has no link")
        address, text = link.split("#:~:text=")
        self.assertIn(text, urllib.request.urlopen(address, context=ssl._create_unverified_context()).read().decode())

    def test_leases_can_be_searched_and_paged_and_new_ones_appear(self):
        self.log_in()
        self.page.click("Leases")
        self.page.expect("No lease is held")
        self.claim("<b>db</b>", "primary-7")
        self.page.expect("<b>db</b>")
        for number in range(50): self.claim(f"job-{number:02}")
        self.page.click("Next")
        self.page.expect("job-49")
        self.page.click("Previous")
        self.page.expect("job-48")
        for text, found in [("ary-7", "<b>db</b>"), ("b-49", "job-49"), ("none", "No name or holder contains")]:
            self.page.type("search", text + "\n")
            self.page.expect("job-48", is_shown=False)
            self.page.expect(found)
            self.page.expect("job-48", is_shown=False)

    def test_a_lease_shows_who_waits_for_it(self):
        self.claim("db")
        waiting = subprocess.Popen(["holdfast", "lease", "claim", "db", "--holder", "next-one", "--timeout", "5m"], env=self.cluster.environment)
        self.addCleanup(self.enterContext(waiting).kill)
        self.log_in()
        self.page.click("Leases")
        self.page.expect("db")
        self.page.click("db")
        self.page.expect("next-one")

    def test_a_monitored_lease_is_always_listed_and_any_free_one_has_a_history(self):
        file = self.cluster.folder / "2/holdfastd.json"
        monitored = [{"lease": "idle", "needs-holder": False}, {"lease": "stuck", "longest-tenure": "1s", "needs-holder": False}]
        file.write_text(json.dumps(json.loads(file.read_text()) | {"monitored-leases": monitored}))
        self.log_in()
        self.cluster.controllers[1].send_signal(signal.SIGHUP)
        for lease in "stuck", "ended": self.claim(lease)
        self.cluster.holdfast("lease", "revoke", "ended", "--holder", "a")
        self.page.click("Show the lease")
        self.page.expect("Holder\na", "#details")
        self.page.click("Close")
        self.page.expect("idle", "#view")
        self.page.expect(":", "#view > .card td[data-label='Held since']")
        self.page.type("search", "ended\n")
        self.page.click("Show the history of this name")
        self.page.expect("(released)", "#details")

    def test_a_user_can_choose_only_among_its_own_models(self):
        for model in "red", "blue", "green":
            self.cluster.holdfast("model", "add", model)
            self.claim(f"{model}-job", model=model)
        self.log_in(role="user", models=["red", "blue"])
        self.page.click("Leases")
        self.page.expect("red-job")
        self.page.expect("blue", "select")
        self.page.expect("red", "option:checked")
        self.page.expect("green", is_shown=False)
        self.page.find("option:last-child").click()
        self.page.expect("blue-job")
        self.page.expect("red-job", is_shown=False)

    def test_a_search_and_the_models_appear_although_their_first_calls_were_rejected(self):
        self.cluster.holdfast("model", "add", "blue")
        self.claim("db", "primary")
        self.log_in()
        self.page.execute_script("""
            const send = WebSocket.prototype.send
            const toReject = new Set(['Lease.List', 'Model.List'])
            WebSocket.prototype.send = function (text) {
                const call = JSON.parse(text)
                if (!toReject.delete(`${call.type}.${call.request}`)) return send.call(this, text)
                this.onmessage({ data: JSON.stringify({ 'request-id': call['request-id'], error: 'busy', 'error-code': 'try again' }) })
            }
            location.hash = '#leases/search=db'""")
        self.page.expect("primary", "#view")
        self.page.expect("blue", "select")

    def test_a_search_can_have_64_bytes(self):
        self.claim("x" * 70)
        self.log_in()
        self.page.get(f"https://{self.cluster.addresses[2]}/#leases/search={'x' * 64}")
        self.page.expect("x" * 70, "#view")
        self.page.get(f"https://{self.cluster.addresses[2]}/#leases/search={'x' * 65}")
        self.page.expect("64 bytes", "#view")

    def test_an_operator_pins_and_revokes_after_seeing_the_consequences(self):
        self.claim("db")
        self.log_in(role="operator")
        self.page.click("Leases")
        self.page.click("db")
        self.page.expect("Held since", "#details")
        top = self.page.find("#details").get_property("offsetTop")
        self.page.click("Revoke at once")
        self.page.click("Cancel")
        for verb, consequence, result in [
            ("Pin", "will not expire", "Pinned\nyes"), ("Unpin", "removes all pins", "Pinned\nno"),
            ("Revoke", "until its granted time has passed", "min (revoked)"), ("Revoke at once", "two programs", "not held"),
        ]:
            self.page.click(verb)
            self.page.expect(consequence, "#confirm")
            self.page.click(verb)
            self.page.expect(consequence, "#confirm", is_shown=False)
            self.page.expect(result, "#details")
            self.assertEqual(self.page.find("#details").get_property("offsetTop"), top)
        self.claim("db", "b")
        self.page.expect("Holder\nb", "#details")

    def test_the_details_and_an_unknown_outcome_stay_open_while_the_page_reconnects(self):
        self.expects_refused_connections = True
        self.claim("db")
        self.log_in()
        for view, name, verb, change, result in [
            ("Leases", "db", "Pin", "lease revoke db --force", "not held"),
            ("Workers", "metrics", "Park", "engine park metrics --controller 2", "State\nparked"),
        ]:
            for text in view, name, verb: self.page.click(text)
            self.page.expect("Cancel", "#confirm")
            self.cluster.controllers[1].send_signal(signal.SIGSTOP)
            self.page.click(verb)
            self.page.expect("may be out of date", "#details")
            self.cluster.controllers[1].send_signal(signal.SIGCONT)
            self.page.expect("may be out of date", "#details", is_shown=False)
            self.page.expect("may or may not have been made", "#confirm")
            self.page.click("Close")
            self.cluster.holdfast(*change.split())
            self.page.expect(result, "#details")
            self.page.click("Close")

    def test_a_new_address_cancels_a_question_but_does_not_hide_a_failed_action(self):
        self.claim("db")
        self.log_in()
        for text in "Leases", "db", "Revoke": self.page.click(text)
        self.page.get(f"https://{self.cluster.addresses[2]}/#leases/lease=db")
        self.page.expect("Cancel", "#confirm", is_shown=False)
        self.page.click("Revoke")
        self.cluster.holdfast("lease", "revoke", "db", "--force")
        self.claim("db", "b")
        self.page.click("Revoke")
        self.page.expect("holder", "#confirm [role=alert]")
        self.page.get(f"https://{self.cluster.addresses[2]}/#workers/name=metrics")
        self.page.expect("lease-manager", "#view")
        self.page.click("Cancel")

    def test_an_operator_controls_workers_after_seeing_the_impact(self):
        self.log_in(1)
        self.page.click("Workers")
        # The impact lists only the workers that run.
        self.page.expect("global-clock-updater ready", "#view table")
        self.page.click("leader-flag")
        self.page.expect("Starts", "#details")
        starts = int(re.search(r"Starts\n(\d+)", self.page.find("#details").text)[1])
        self.page.click("Bounce")
        self.page.expect("restart with it: global-clock-updater", "#confirm")
        self.page.click("Bounce")
        self.page.expect(f"Starts\n{starts + 1}", "#details")
        self.page.expect("global-clock-updater ready", "#view table")
        self.page.click("Park")
        self.page.expect("stop with it: global-clock-updater", "#confirm")
        self.page.click("Park")
        self.page.expect("State\nparked", "#details")
        self.page.click("Close")
        self.page.click_element(".graph .parked[role=button]")
        self.page.expect("parked on request", "#details")
        self.page.click("Close")
        self.page.click_element(".alarm a[href$='name=leader-flag']")
        self.page.click("Resume")
        self.page.expect("The cluster is healthy")
        self.cluster.holdfast("engine", "fail", "leader-flag", "--controller", "1")
        self.page.expect("Last error\nfailed on request", "#details")

    def test_the_graph_shows_observers_on_request(self):
        self.log_in()
        self.page.click("Workers")
        self.page.click("Show the workers that only observe")
        self.page.expect("health-monitor", "#view .card")
        self.page.click("Hide the workers that only observe")
        self.page.expect("health-monitor", "#view .card", is_shown=False)

    def test_a_keyboard_opens_and_closes_details_and_keeps_its_focus_during_updates(self):
        self.claim("db")
        self.log_in()
        self.page.find("nav [href='#leases']").send_keys(Keys.ENTER)
        self.page.expect("db", "#view")
        self.page.find("[name=search]").send_keys("typed", Keys.TAB, Keys.TAB)
        self.claim("new")
        self.page.expect("new", "#view")
        self.assertEqual(self.page.find("[name=search]").get_property("value"), "typed")
        self.page.switch_to.active_element.send_keys(Keys.ENTER)
        self.page.expect("Held since", "#details")
        self.page.switch_to.active_element.send_keys(Keys.ESCAPE)
        self.assertEqual(self.page.switch_to.active_element.text, "db")

    def test_a_focused_link_does_not_become_the_link_of_another_alarm(self):
        self.log_in()
        for id in "1", "3":
            self.cluster.holdfast("engine", "park", "metrics", "--controller", id)
            self.page.expect(f"metrics of controller {id} is parked")
        self.page.execute_script("document.querySelector(arguments[0]).focus()", f".alarm a[href*='{self.cluster.addresses[1]}']")
        self.cluster.holdfast("engine", "resume", "metrics", "--controller", "1")
        self.page.expect("metrics of controller 1 is parked", is_shown=False)
        self.assertEqual(self.page.switch_to.active_element.tag_name, "body")

    def test_all_views_fit_on_a_phone_and_have_named_controls(self):
        self.claim("x" * 512, "y" * 512)
        self.page.emulate(320, "dark")
        self.log_in()
        for link, text in [("Cluster", "Changes of the leader"), ("Workers", "lease-manager"), ("Leases", "yyy"), ("x" * 512, "Held since")]:
            self.page.click(link)
            self.page.expect(text)
            self.assertEqual(self.page.overflowing(), [])
            nodes = self.page.execute_cdp_cmd("Accessibility.getFullAXTree", {})["nodes"]
            controls = [node for node in nodes if node.get("role", {}).get("value") in ("button", "link", "searchbox", "dialog", "image")]
            self.assertEqual([node for node in controls if not node["name"]["value"]], [])

    def test_a_hidden_tab_has_no_connection(self):
        def has_connection():
            credentials = {"Authorization": "Basic " + base64.b64encode(f"admin:{self.cluster.token}".encode()).decode()}
            request = urllib.request.Request(f"https://{self.cluster.addresses[2]}/metrics", headers=credentials)
            lines = urllib.request.urlopen(request, context=ssl._create_unverified_context()).read().decode().splitlines()
            return 'holdfast_api_connections{endpoint="controller"} 0' not in lines
        self.log_in()
        self.assertTrue(has_connection())
        self.page.minimize_window()
        eventually(lambda: not has_connection(), lambda: "the connection is still open")
        self.page.maximize_window()
        self.cluster.holdfast("cluster", "transfer", "3")
        self.page.expect("Controller 3 leads")

    def test_numbers_and_dates_have_the_format_of_the_user(self):
        self.page.execute_cdp_cmd("Emulation.setLocaleOverride", {"locale": "de-DE"})
        self.addCleanup(self.page.execute_cdp_cmd, "Emulation.setLocaleOverride", {})
        self.log_in()
        # A controller's first report can be older than the first check of its certificate.
        self.page.expect("–", "[data-label='Certificate until']", is_shown=False)
        self.assertRegex(self.page.find("[data-label='Certificate until']").text, r"^\d\d\.\d\d\.\d{4}$")

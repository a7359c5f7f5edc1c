"""The four ways to run a program, with one interface. These scripts run as root in the container of `ServiceComparisonTests`.

The options of a program are the keys of a program plugin.
"""
import json, pathlib, shlex, socket, subprocess

from waiting import wait_for


def run(*command): return subprocess.run(command, capture_output=True, errors="replace").stdout.strip()


class Unit:
    """systemd with KillMode=mixed, which is the reference."""

    def __init__(self, name, command, options):
        self.name = name
        settings = {"Type": "notify" if options.get("notify") else "exec", "KillMode": "mixed", "SyslogIdentifier": name, "User": options.get("user", ""),
                    "TimeoutStartSec": options.get("start-timeout", "60s"), "WatchdogSec": options.get("watchdog", "0s")}
        lines = [f"{key}={value}" for key, value in (settings | self.settings(command, options)).items()]
        pathlib.Path(f"/etc/systemd/system/{name}.service").write_text("\n".join(["[Service]", *lines, ""]))
        run("systemctl", "start", "--no-block", name)

    def settings(self, command, options):
        return {"ExecStart": shlex.join(command), "NotifyAccess": "all" if options.get("notify") else "none",
                "KillSignal": options.get("stop-signal", "SIGTERM"), "TimeoutStopSec": options.get("stop-timeout", "60s"),
                "KillMode": "control-group" if options.get("signal-to") == "all" else "mixed"}

    def show(self, key): return run("systemctl", "show", "--value", "--property", key, self.name)
    def status(self): return self.show("StatusText")
    def is_ready(self): return self.show("ActiveState") == "active"

    def stop(self):
        """Returns whether the stop counts as clean."""
        run("systemctl", "stop", self.name)
        return self.show("Result") == "success"


class LeaseRun(Unit):
    def settings(self, command, options):
        prefix = ["holdfast", "lease", "run", self.name, "--stop-signal", options.get("stop-signal", "SIGTERM"),
                  "--stop-timeout", options.get("stop-timeout", "60s"), "--signal-to", options.get("signal-to", "server")]
        return {"ExecStart": shlex.join([*prefix, "--", *command]), "LoadCredential": "client:/var/lib/holdfast/client.json",
                "Environment": "HOLDFAST_CONFIG=/run/credentials/%n/client"}


class Worker:
    def __init__(self, name, command, options):
        self.name, draft = name, pathlib.Path(f"/etc/holdfast-agent/{name}")
        draft.write_text(json.dumps({name: {"command": command, "start-timeout": "60s", "stop-timeout": "60s"} | options}))
        draft.rename(f"{draft}.holdfast.yaml")
        run("systemctl", "kill", "--kill-who=main", "--signal=HUP", "holdfast-agent")

    def request(self, method: str, parameters: dict) -> dict:
        with socket.socket(socket.AF_UNIX) as engine:
            engine.connect("/run/holdfast-agent/engine.socket")
            engine.sendall(json.dumps({"type": "Engine", "request": method, "params": parameters}).encode() + b"\n")
            return json.loads(engine.makefile().readline())["response"]

    def why(self): return self.request("Why", {"name": self.name}).get("explanation", {})
    def status(self): return self.why().get("reason", "")
    def is_ready(self): return self.why().get("state") == "ready"

    def stop(self):
        run("holdfast-agent", "stop", "--no-wait", self.name)
        wait_for(f"{self.name} stops", lambda: self.why().get("state") == "stopped")
        def log(): return run("journalctl", "--output=cat", f"WORKER={self.name}")
        failures = [f"{self.name} failed", f"{self.name} did not stop cleanly"]
        wait_for(f"the end of {self.name} is logged", lambda: any(text in log() for text in [f"{self.name} stopped", *failures]))
        return not any(text in log() for text in ["exited with status", *failures])


class LeasedPlugin(Worker):
    def __init__(self, name, command, options): super().__init__(name, command, options | {"lease": name})


SUPERVISORS = [Unit, Worker, LeasedPlugin, LeaseRun]

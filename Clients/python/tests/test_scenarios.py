"""Runs the scenarios that all clients share. docs/leases/api.md describes their format."""

from math import inf
from pathlib import Path

import pytest

from holdfast._holding import Answer, Attempt, Hold, Holding, Terms, Wait, WaitEnded

FILES = sorted((Path(__file__).parents[2] / "scenarios").iterdir())
SCENARIOS = [text.splitlines() for file in FILES for text in file.read_text().split("\n\n")]


def describe(action):
    match action:
        case Attempt():
            arguments = {"extend": f" {action.token}", "resolve": f" {action.unresolved_claim}", "revoke": ""}
            arguments["standby"] = arguments["extend"]
            argument = arguments.get(action.request, f" {round(action.duration * 1000)}")
            return f"send {action.number} {action.request}{argument}{' elsewhere' * action.needs_another_controller}"
        case Wait(token):
            return f"wait changed {token}" if token else "wait granted"
        case Hold(token, safe_until):
            return f"hold {token} {round(safe_until * 1000)}"
    return action


@pytest.mark.parametrize("lines", SCENARIOS, ids=lambda lines: lines[0])
def test_each_event_has_the_expected_actions(lines):
    options = {key: int(value) / 1000 for key, value in (each.split("=") for each in lines[1].split())}
    terms = Terms(options["duration"], claims_directly="priority" not in options)
    holding = Holding(terms, options.get("waiting", inf), 0, lambda: 1)
    attempts = {}
    for line in lines[2:]:
        time, *words = line.split("->")[0].split()
        shared = int(words.pop().removeprefix("shared=")) / 1000 if words[-1].startswith("shared=") else None
        now = holding.deadline if words == ["timer"] else int(time) / 1000
        assert now <= holding.deadline and round(now * 1000) == int(time), line
        match words:
            case ["answer", number, "granted", token, remaining]:
                event = Answer(attempts[number], "granted", int(token), int(remaining) / 1000)
            case ["answer", number, "held", token, *pinned]:
                event = Answer(attempts[number], "held", int(token), is_pinned=bool(pinned))
            case ["answer", number, outcome, *pause]:
                event = Answer(attempts[number], outcome, retry_after=int(*pause) / 1000)
            case ["wait-ended", result]:
                event = WaitEnded(holding.last_wait, result == "happened")
            case _:
                (event,) = words
        if shared is not None:
            event.shared_renewal = shared
        actions = holding.handle(event, now)
        attempts |= {str(each.number): each for each in actions if isinstance(each, Attempt)}
        assert ", ".join(map(describe, actions)) == line.split("->")[1].strip(), line

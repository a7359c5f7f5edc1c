"""Checks that the guide, the schema and `holdfast-agent check` agree on the keys and their values: schema.py AGENT"""
import json, pathlib, re, subprocess, sys, tempfile

import jsonschema, yaml

root = pathlib.Path(__file__).resolve().parents[3]
schema = json.loads((root / "Packaging/holdfast.schema.json").read_text())
keys = schema["definitions"]["program"]["properties"]
guide = (root / "docs/agents/holdfast-agent.md").read_text()


def check(text):
    with tempfile.NamedTemporaryFile("w") as file:
        print(text, file=file, flush=True)
        result = subprocess.run([sys.argv[1], "check", "--file", file.name], capture_output=True, text=True)
    assert result.returncode == (0 if jsonschema.Draft7Validator(schema).is_valid(yaml.safe_load(text)) else 78), (text, result)
    return result


assert check("a: {command: x, zzzzzzzz: 1}").stderr.split("such as ")[1].strip().split(", ") == sorted(keys)
meanings = re.findall(r"(?m)^\| `([a-z-]+)` \|[^|]*\| (.*) \|$", guide.split("## The keys")[1])
assert [key for key, _ in meanings] == list(keys)
for key, meaning in meanings: assert keys[key]["description"] == meaning, key
examples = guide + (root / "docs/agents/schedules.md").read_text()
for text in re.findall(r"(?s)```yaml\n(.*?)```", examples) + [file.read_text() for file in root.glob("Examples/Stack/*.yaml")]:
    assert check(text).returncode == 0
for key, rule in keys.items():
    values = [[{}]] + [None] * (key != "lease")
    if "minimum" in rule: values += [rule["minimum"] - 1, rule["minimum"], rule["maximum"], rule["maximum"] + 1]
    if "boolean" in rule.get("type", []): values += [True, "perhaps"]
    if rule.get("$ref", "").endswith("duration"): values += ["2s", "2500ms", "0m4.5s", 5, "5", "5 seconds"]
    for value in values: check(json.dumps({"a": {"command": "x", **({} if key == "copies" else {"lease": "a", "priority": 1}), key: value}}))
for key in keys: check(json.dumps({"a": "x", key: "x"}))
for program in [True, 1, "true", {"command": "x", "lease": None, "holder": None}, {"command": "x", "lease": None, "holder": "a"},
                {"command": "x", "copies": 2, "lease": "a"}, {"command": "x", "copies": 2, "job": True},
                {"command": "x", "lease": False}, {"command": "x", "probe": False}, {"command": "x", "environment": {"A": None}}]:
    check(json.dumps({"a": program, "lease": {"command": "x"}}))

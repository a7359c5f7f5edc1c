"""Checks that programs get the same values from generated files of variables as python-dotenv reads: env_files.py AGENT

The files have only the forms on which python-dotenv and Compose agree. VariableTests has the others.
"""
import json, os, pathlib, random, subprocess, sys, tempfile

import dotenv, dotenv.parser

NAMES = ["V_A", "V_B", "V_long.name-1", "V_é"]
PIECES = ["a", "Corner Shop", " ", "\t", "#", " #", "$V_A", "}", ":", "=", "&", "\\n", "`id`", "é", "e\u0301", "\u00a0", "😀"]
REFERENCES = ["${V_A}", "${V_NONE:-d e}", "${V_OWN}", "${V_NONE}"]
QUOTED = {"": REFERENCES + ["x'", 'x"'], "'": ["\n", "\\'", '"'], '"': REFERENCES + ["\n", '\\"', "\\\\a", "'"]}
chance = random.Random(int(os.environ.get("HOLDFAST_SEED", 1)))
agent = os.path.abspath(sys.argv[1])
os.environ["V_OWN"] = "the agent's"


def line():
    if chance.random() < 0.15: return chance.choice(["", "  ", "# a comment", "V_A a"])
    quote = chance.choice(["", "", "'", '"'])
    value = "".join(chance.choices(PIECES + QUOTED[quote], k=chance.randint(0, 4)))
    start, equals = chance.choice(["", "", " ", "export "]), chance.choice(["=", "=", " = "])
    return start + chance.choice(NAMES) + equals + quote + value + quote + chance.choice(["", "", " ", " # why"])


def run(folder, *arguments):
    return subprocess.run([agent, *arguments], cwd=folder, env=os.environ | {"XDG_RUNTIME_DIR": str(folder)}, capture_output=True, text=True, timeout=300)


with tempfile.TemporaryDirectory() as name:
    folder, valid, invalid = pathlib.Path(name), [], []
    while len(valid) < 200:
        file = folder / f"{len(valid) + len(invalid)}.env"
        file.write_text("\n".join(line() for _ in range(chance.randint(1, 6))) + chance.choice(["", "\n"]), newline=chance.choice(["\n", "\r\n"]))
        with file.open() as text:
            (invalid if any(each.error for each in dotenv.parser.parse_stream(text)) else valid).append(file)

    stack = {file.stem: {"command": ["cp", "/proc/self/environ", f"{file.stem}.seen"], "job": True, "env-file": file.name} for file in valid}
    (folder / "holdfast.yaml").write_text(json.dumps(stack | {"all": {"command": "exit 0", "job": True, "needs": list(stack)}}))
    result = run(folder, "run", "all")
    assert result.returncode == 0, result.stderr[-2000:]
    for file in valid:
        seen = dict(each.split("=", 1) for each in file.with_suffix(".seen").read_bytes().decode().split("\0") if each.startswith("V_"))
        expected = {name: value for name, value in dotenv.dotenv_values(file).items() if value is not None}
        assert {name: seen[name] for name in seen if name in NAMES} == {name: expected[name] for name in expected if name in NAMES}, (file.read_bytes(), seen, expected)

    # python-dotenv skips an invalid line, but the agent refuses the file.
    assert len(invalid) >= 20
    for file in invalid[:20]:
        (folder / "holdfast.yaml").write_text(f"a: {{command: x, env-file: {file.name}}}")
        result = run(folder, "check")
        assert result.returncode == 78 and f"{file.name}:" in result.stderr, (file.read_bytes(), result)

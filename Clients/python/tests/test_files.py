"""The client files that this client and the Swift client accept. `ClientConfigurationTests` reads the same table.

Each row of the table changes a sample. If the result must be refused, the row has a part of the error's text.
"""

import json
import pathlib
import re
import shlex

import pytest

import holdfast
from holdfast._configuration import load

HERE = pathlib.Path(__file__).parent
SAMPLE = (HERE / "../../../Tests/Samples/1.0.0-rc.2/client.json").read_text()
ROWS = json.loads((HERE / "client-files.json").read_text())


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row["name"])
def test_both_clients_accept_the_same_files(tmp_path, row):
    assert row["replace"] in SAMPLE
    file = tmp_path / "client.json"
    file.touch(0o600)
    file.write_bytes(SAMPLE.replace(row["replace"], row["with"]).encode(row.get("encoding", "utf-8")))
    if "error" in row:
        with pytest.raises(holdfast.ConfigurationError, match=re.escape(row["error"]) or None):
            load(str(file))
    else:
        configuration = load(str(file))
        assert (configuration.token, configuration.server_name) == (json.loads(SAMPLE)["token"], "juju-apiserver")


def test_the_advice_for_a_public_file_works_in_a_shell(tmp_path):
    file = tmp_path / "Ada's $HOME.json"
    file.write_text(SAMPLE)
    file.chmod(0o644)
    with pytest.raises(holdfast.ConfigurationError) as error:
        load(str(file))
    assert shlex.split(str(error.value).partition(": run ")[2]) == ["chmod", "600", str(file)]

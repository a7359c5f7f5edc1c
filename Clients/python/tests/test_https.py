"""Tests the plain HTTPS API, and compares it with the OpenAPI file that the controllers serve."""

import http.client
import json
import os
import ssl
import subprocess
from pathlib import Path

import jsonschema_rs
import pytest
import requests
import yaml


@pytest.fixture
def call(cluster, cleanup):
    """A function that sends a request with a bearer token, and checks the status and the schema of its response."""
    session = cleanup.enter_context(requests.Session())
    session.trust_env, session.verify = False, str(cluster.folder / "authority/ca.pem")
    url = f"https://127.0.0.1:{cluster.ports[0]}"
    document = yaml.safe_load(session.get(f"{url}/openapi.yaml").text)

    def call(method, body, status=200, token=cluster.user["token"]):
        response = session.post(f"{url}/lease/{method}", json=body, headers={"Authorization": f"Bearer {token}"})
        assert response.status_code == status, response.text
        if content := document["paths"][f"/lease/{method}"]["post"]["responses"][str(status)].get("content"):
            schema = content["application/json"]["schema"] | {"unevaluatedProperties": False}
            jsonschema_rs.validate(document | schema, response.json())
        return response.json()

    return call


def test_a_wait_says_what_has_happened_and_gives_no_safe_time(call, name):
    first, second = ({"lease": name, "holder": holder} for holder in ["app/a", "app/b"])
    token = call("claim", first | {"duration-ms": 600000})["token"]
    call("claim", second | {"duration-ms": 600000, "priority": 0}, 409)
    assert call("wait", second | {"timeout-ms": 1}, 409)["outcome"] == "held"
    call("revoke", first)
    granted = call("wait", second)
    assert granted["outcome"] == "granted" and "expires-in-ms" not in granted
    assert call("wait", {"lease": name, "token": token})["outcome"] == "changed"
    call("revoke", second)
    assert call("wait", second)["outcome"] == "free"


def test_a_repeated_claim_says_that_it_has_not_changed_the_value(call, name):
    claim = {"lease": name, "holder": "app", "duration-ms": 600000}
    results = [call("claim", claim | {"value": value}) for value in ["old", "old", None, "new"]]
    assert [each.get("reason") for each in results] == [None, None, None, "value-unchanged"]
    assert {each["value"] for each in results} == {"old"}


def test_a_claim_appears_in_the_list_the_watch_and_the_history(call, name):
    cursor = call("check", {"lease": name})["cursor"]
    token = call("claim", {"lease": name, "holder": "app", "duration-ms": 600000})["token"]
    assert call("list", {"prefix": name})["leases"][0]["token"] == token
    assert call("watch", {"prefix": name, "after": cursor})["changes"][0]["token"] == token
    assert call("history", {"lease": name})["tenures"][0]["token"] == token
    call("list", {"model": "other"}, 404)


def test_a_bearer_token_must_belong_to_exactly_one_account(cluster, call, tmp_path):
    call("list", {})
    call("list", {}, 401, token="0" * 64)
    (tmp_path / "token").write_text("1" * 64)
    for account in ["one", "two"]:
        cluster.admin("account", "add", account, "--role", "user", "--token-file", tmp_path / "token")
    call("list", {})
    call("list", {}, 401, token="1" * 64)


def test_accounts_can_take_turns_on_one_connection(cluster, cleanup, tmp_path):
    tokens = {"first": "2" * 64, "second": "3" * 64}
    for account, token in tokens.items():
        (tmp_path / "token").write_text(token)
        cluster.admin("account", "add", account, "--role", "user", "--token-file", tmp_path / "token")
    tls = ssl.create_default_context(cafile=cluster.folder / "authority/ca.pem")
    connection = http.client.HTTPSConnection("127.0.0.1", cluster.ports[0], context=tls)
    cleanup.callback(connection.close)
    connection.connect()
    socket = connection.sock

    def claim(holder, token):
        assert connection.sock is socket
        body = json.dumps({"lease": holder, "holder": holder, "duration-ms": 600000})
        connection.request("POST", "/lease/claim", body, {"Authorization": f"Bearer {token}"})
        with connection.getresponse() as response:
            response.read()
            return response.status

    for account in ["first", "second", "first"]:
        assert claim(account, tokens[account]) == 200
    assert claim("first", tokens["second"]) == 403
    assert claim("second", "4" * 64) == 401


def test_a_controller_asks_only_for_certificates_of_its_own_authority(cluster):
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{cluster.ports[0]}"]
    handshake = subprocess.run(command, input="", capture_output=True, text=True, check=False).stdout
    assert "Acceptable client certificate CA names" in handshake


@pytest.mark.openapi
def test_schemathesis_finds_no_difference(cluster, tmp_path):
    command = f"""schemathesis run https://127.0.0.1:{cluster.ports[0]}/openapi.yaml --generation-deterministic
        --checks all --tls-verify {cluster.folder}/authority/ca.pem --max-examples 30
        --exclude-checks positive_data_acceptance,not_a_server_error --suppress-health-check too_slow"""
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parent), "SCHEMATHESIS_HOOKS": "schemathesis_hooks"}
    header = f"Authorization: Bearer {cluster.configuration['token']}"
    subprocess.run([*command.split(), "--header", header], env=environment, cwd=tmp_path, check=True)

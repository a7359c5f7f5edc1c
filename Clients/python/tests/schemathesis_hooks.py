"""Replaces two checks of schemathesis by versions that know the rules in the descriptions of the OpenAPI file."""

import re

import schemathesis

# The messages for lengths in bytes, combinations of fields, and rules that depend on the cluster's state.
DESCRIBED_RULES = re.compile(
    r'\d bytes|"(duration-ms|holder)" is required|omit "duration-ms"|needs an instance|"hand-over" requires|use either'
    r'|"not-after-ms" (is for|must be at most)|ms ahead|used for another command|must be a cursor|when no "namespace"'
    r'|"revoking" needs'
)


@schemathesis.hook
def before_call(context, case, kwargs):
    """Shortens valid waits."""
    if case.path in ["/lease/wait", "/lease/watch"] and isinstance(case.body, dict):
        timeout = case.body.get("timeout-ms")
        if timeout is None or (type(timeout) in [int, float] and timeout % 1 == 0 and 20 < timeout <= 3600000):
            case.body["timeout-ms"] = 20


@schemathesis.check
def valid_requests_are_accepted(context, response, case):
    if case.meta.generation.mode.is_positive and response.status_code == 400:
        result = response.json()
        assert DESCRIBED_RULES.search(result.get("error", result)["message"]), response.text


@schemathesis.check
def server_errors_need_a_short_time_limit(context, response, case):
    if response.status_code >= 500:
        # Schemathesis repeats ids. If an earlier request has resolved this one, the operation counts as expired.
        if case.body.get("operation-id") and response.json().get("reason") == "expired":
            return
        assert case.body.get("not-after-ms") or (case.body.get("timeout-ms") or 5000) < 5000, response.text

"""A dev server logs whatever it accepts and Vault rejects, and nothing that Vault accepts."""

import re

import pytest
from caveau.tests.differential import leniency
from caveau.tests.differential.services import api_variables
from caveau.tests.support.peers import caveau_server, vault_server

pytestmark = [pytest.mark.peer, pytest.mark.slow, pytest.mark.timeout(600)]

QUICK_AREAS = (leniency.COMMON, "kv_v1", "kv_v2", "sys_mounts", "token")
AREAS = [pytest.param(area, marks=() if area in QUICK_AREAS else pytest.mark.long) for area in leniency.transcripts()]

# Requests that Vault rejects and that are not logged: a regular expression for their lines, with the reason.
SILENT = {
    r"identity/alias/|byok-export/w/e[cd]": "a bug in Vault",
    r"^PATCH \$kv2/data/a .*charset": "Vault cannot patch a version whose data is null",
    r"pki/issuer/dsa|keys/xchacha20poly1305/rotate|keys/a\.\.b": "it follows from a request that was logged",
    r"totp/code/|sys/raw/|users/bob .*(max_ttl|bound_cidrs)|ssh/sign/\* \.ttl": "it depends on earlier mistakes",
    r"^GET \$kv1/c \{bad": "Caveau discards the body of a GET request unread",
    r'\.revoked_certs\[0\]|\.qr_size boolean|totp/keys \.key number|"!!"': "an unlikely value",
    r"^~ LIST /\./|export/public-key/fixed/\* trailing space": "an unlikely path",
}


@pytest.mark.parametrize("area", AREAS)
def test_exactly_what_vault_rejects_is_logged(area, api, record_property):
    cases, variables = leniency.cases_of(area), api_variables(api)
    if leniency.IS_RECORDING:
        with vault_server() as vault:
            statuses = [outcome.response.status for outcome in leniency.play(cases, vault, variables)]
        leniency.record(area, {"digest": leniency.digest(cases), "statuses": statuses})
    recorded = leniency.recorded()[area]
    assert recorded["digest"] == leniency.digest(cases), "record again, as tests/differential/leniency.py says"
    with caveau_server() as caveau:
        outcomes = leniency.play(cases, caveau, variables)

    logged, silent, consequences, false_alarms, diverged_cases = [], [], [], [], set()
    for outcome, status in zip(outcomes, recorded["statuses"], strict=True):
        vault_accepts, line = 0 < status < 400, outcome.request.line
        if vault_accepts and outcome.logged:
            false_alarms.append((line, outcome.logged))
        elif outcome.is_accepted and not vault_accepts:
            # After the servers have disagreed, Vault may lack an object or a token that Caveau has.
            is_consequence = outcome.case_name in diverged_cases and status in (403, 404) and area != leniency.COMMON
            (logged if outcome.logged else consequences if is_consequence else silent).append(line)
            diverged_cases.add(outcome.case_name)
    mistakes = sum(outcome.request.line.startswith("~") for outcome in outcomes)
    record_property(
        "report",
        f"{area}: {len(outcomes)} requests with {mistakes} generated mistakes. Of those that only Caveau accepts, "
        f"{len(logged)} are logged, {len(silent)} are silent, and {len(consequences)} follow from an earlier one",
    )
    assert false_alarms == []
    assert [line for line in silent if not any(re.search(pattern, line) for pattern in SILENT)] == []

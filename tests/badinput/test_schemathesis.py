"""Fuzzes every operation in the server's OpenAPI document with schema-valid and schema-invalid input.

The default run is small enough for CI. CAVEAU_FUZZ_EXAMPLES=200 tries more examples, with different input on each run.
"""

import os
from contextlib import ExitStack, suppress

import pytest
import requests
import schemathesis
from caveau.tests.support.peers import Server, caveau_server
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis.errors import Unsatisfiable
from schemathesis import GenerationMode
from schemathesis.core.control import SkipTest
from schemathesis.schemas import APIOperation

pytestmark = pytest.mark.timing

EXAMPLES = int(os.environ.get("CAVEAU_FUZZ_EXAMPLES", "2"))

EXCLUDED_PATHS = {
    "/sys/seal": "ends the server's work",
    "/sys/step-down": "may end it",
    "/auth/token/revoke-self": "ends the token that all the requests use",
    "/sys/monitor": "streams until the client goes",
    "/sys/remount": "takes the mounts of the document away",
    "/sys/quotas/rate-limit/{name}": "a quota holds for the test too",
    "/sys/audit/{path}": "a device that cannot write stops every request, on purpose",
    "/sys/events/webhooks/{name}": "would post events to any address",
    "/sys/pprof/profile": "runs for half a minute",
    "/sys/pprof/trace": "runs for a while",
    "/sys/namespaces/api-lock/lock": "locks the test out",
    "/sys/namespaces/api-lock/lock/{path}": "locks the test out",
}


def root_session(server: Server) -> requests.Session:
    """Return an HTTP session that sends the root token."""
    session = requests.Session()
    session.trust_env = False  # Otherwise it looks up proxy settings before each request.
    session.headers["X-Vault-Token"] = server.token
    return session


def is_alive(server: Server, session: requests.Session) -> bool:
    """Return whether the server still responds and accepts the root token."""
    try:
        return session.get(f"{server.address}/v1/auth/token/lookup-self", timeout=30).ok
    except requests.RequestException:
        return False


def fuzz_operation(
    operation: APIOperation, server: Server, session: requests.Session, mode: GenerationMode
) -> list[str]:
    """Fuzz one operation and return reports of requests that got a 5xx response or none, one for each status."""
    reports: dict[int, str] = {}

    @given(case=operation.as_strategy(generation_mode=mode))
    @settings(
        max_examples=EXAMPLES,
        deadline=None,
        database=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    def try_(case: schemathesis.Case) -> None:
        try:
            response = case.call(f"{server.address}/v1", session, timeout=30)
        except requests.RequestException as error:
            reports.setdefault(0, f"{operation.label}: {error!r}")
            return
        if response.status_code >= 500:
            report = f"{operation.label}: {response.status_code} {response.text[:200]}{case.as_curl_command()[:400]}"
            reports.setdefault(response.status_code, report)

    if "CAVEAU_FUZZ_EXAMPLES" not in os.environ:
        seed(operation.label)(try_)  # quicker than ``derandomize``, which parses the function anew each time
    with suppress(Unsatisfiable, SkipTest):  # An operation that accepts anything has no invalid input.
        try_()
    return list(reports.values())


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("mode", GenerationMode)
def test_no_operation_returns_a_server_error(mode: GenerationMode) -> None:
    failures: list[str] = []
    with ExitStack() as servers:
        server = servers.enter_context(caveau_server())
        session = servers.enter_context(root_session(server))
        document = session.get(f"{server.address}/v1/sys/internal/specs/openapi", timeout=30)
        schema = schemathesis.openapi.from_dict(document.json())
        schema.config.output.sanitization.update(enabled=False)  # a report must be repeatable; there are no secrets
        # Restrict generation to one mode, or it spends a long time seeking invalid input for operations that accept
        # anything.
        schema.config.generation.update(modes=[mode])
        operations = [result.ok() for result in schema.get_all_operations()]
        assert len(operations) > 50
        for operation in operations:
            if operation.path in EXCLUDED_PATHS:
                continue
            failures += fuzz_operation(operation, server, session, mode)
            if not is_alive(server, session):
                failures.append(f"{operation.label}: after it the server or its root token is gone")
                servers.close()
                server = servers.enter_context(caveau_server())
                session = servers.enter_context(root_session(server))
    assert not failures, "\n".join(failures)

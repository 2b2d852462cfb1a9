"""Compares Caveau with Vault 2.0.1.

Vault's responses to each case are recorded in ``recorded/vault.json.xz``, so that only Caveau has to run. After
changing a case, record its responses again:

    VAULT_RECORD=1 scripts/test tests/differential/test_vault.py
"""

import hashlib
import lzma
import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field, replace
from typing import Any

import orjson
from caveau.tests.support.peers import caveau_server, caveau_server_sealed, vault_server, vault_server_sealed

from .compare import RANDOM_FIELDS, Difference, Response
from .recorded import DIRECTORY, TEXT_BODY_KEY, RecordedServer, to_recording_entry
from .replay import BrokenScript, Observation, Respondent, Side, create_test_tokens, play, remove_mounts, start_side
from .script import Case, Request

RECORDING_FILE = DIRECTORY / "vault.json.xz"
_UNSUPPORTED = re.compile("unsupported path|enterprise-only feature")
"""Vault's errors for operations that it does not implement, which are not compared."""
_GLOBAL_LISTINGS = re.compile(
    r"(LIST|GET) (sys/(mounts|auth|polic|internal/ui/mounts|leases/lookup)|auth/token/roles)"
    r"|LIST (identity|auth/token)|identity/.*list=true|identity/oidc/.well-known/keys"
)
"""Requests that list objects created by any of the cases."""
_LONG_TTL_SECONDS = 1_000_000  # seconds

RecordedResponses = list[Any] | None
"""Vault's responses to the requests of a case, or None if Vault lacks a feature that the case needs."""


@dataclass(slots=True)
class Recording:
    """Vault's recorded responses, keyed by case digest."""

    responses: dict[str, RecordedResponses] = field(default_factory=dict)

    @classmethod
    def load(cls) -> Recording:
        return cls(orjson.loads(lzma.decompress(RECORDING_FILE.read_bytes())) if RECORDING_FILE.exists() else {})

    def save(self, cases: Iterable[Case]) -> None:
        """Write the responses for these cases to the recording file, dropping all others."""
        retained = {key: self.responses[key] for key in sorted(map(digest, cases))}
        RECORDING_FILE.write_bytes(lzma.compress(orjson.dumps(retained), preset=9))


def digest(case: Case) -> str:
    """Return the key of a case in the recording. It changes with the case's name and the ``repr`` of its requests."""
    lines = [case.area, case.name, *sorted(case.needs), *map(repr, case.requests)]
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:12]


class Recorder:
    """Forwards requests to a server and records its responses."""

    def __init__(self, side: Side) -> None:
        self._side = side
        self.variables = side.variables
        self.responses: list[Any] = []

    def send(self, request: Request) -> Response:
        response = self._side.send(request)
        if not request.setup:
            line, status, headers, body = to_recording_entry(request, response)
            self.responses.append([line, status, headers, _prune_body(body, request, request.depth)])
        return response


def _prune_body(value: Any, request: Request, depth: int, name: str = "") -> Any:
    """Reduce a recorded body to the parts that are compared. The rest would make up most of the file."""
    match value:
        case dict():
            return {key: _prune_body(item, request, depth - 1, key) for key, item in value.items()} if depth else {}
        case list():
            return [_prune_body(item, request, depth, name) for item in value]
        case str() if name not in ("errors", TEXT_BODY_KEY) and (request.shape_only or name in RANDOM_FIELDS):
            return ""
        case int() if request.shape_only and not isinstance(value, bool):
            return 0
    return value


def replay(cases: Iterable[Case], recording: Recording, **variables: str) -> Iterator[Observation]:
    """Run the cases against Caveau and compare with the recording. Unrecorded cases run on Vault and are added to
    it.
    """
    with ExitStack() as stack:
        dev_side = create_test_tokens(stack.enter_context(start_side(caveau_server)))
        dev_side.variables |= variables
        vault: Side | None = None
        for case in cases:
            key = digest(case)
            if key in recording.responses:
                if (responses := recording.responses[key]) is not None:
                    yield from _compare_case(case, key, dev_side, RecordedServer(responses))
                continue
            if vault is None:
                vault = create_test_tokens(stack.enter_context(start_side(vault_server)), scans=False)
                vault.variables |= variables
            with ExitStack() as case_stack:
                recorder = Recorder(case_stack.enter_context(start_side(vault_server_sealed)) if case.sealed else vault)
                try:
                    observations = list(_compare_case(case, key, dev_side, recorder))
                except BrokenScript:
                    recording.responses[key] = None
                    for side in (dev_side, vault):
                        remove_mounts(case, _case_name(key), side)
                else:
                    recording.responses[key] = recorder.responses
                    yield from observations


def _compare_case(case: Case, key: str, dev_side: Side, theirs: Respondent) -> Iterator[Observation]:
    """Run one case and yield its observations, omitting operations that Vault lacks and irrelevant differences."""
    with start_side(caveau_server_sealed) if case.sealed else nullcontext(dev_side) as ours:
        for observation in play(case, _case_name(key), ours, theirs):
            if not any(_UNSUPPORTED.search(difference.theirs) for difference in observation.differences):
                relevant = [
                    candidate for candidate in observation.differences if _is_relevant(candidate, observation.request)
                ]
                yield replace(observation, differences=relevant)


def _is_relevant(difference: Difference, request: Request) -> bool:
    """Return whether a difference is due to server behaviour, and not to uptime or to data that other cases left."""
    sides = difference.ours, difference.theirs
    if re.fullmatch(r"value .*(ttl|lease_duration)", difference.aspect) and all(map(str.isdigit, sides)):
        return min(map(int, sides)) < _LONG_TTL_SECONDS
    if _GLOBAL_LISTINGS.search(request.line) and re.search(r"\[\]|type keys|[ -]c[0-9a-f]{5}/", difference.aspect):
        return False
    if "LIST identity/" in request.line and difference.aspect == "status":
        return False
    return not difference.aspect.endswith("error")  # Error messages differ between the servers.


def _case_name(key: str) -> str:
    """Return the value of ``$n`` for the case with this digest."""
    return f"c{key[:5]}"

"""Compares Caveau with Vault 2.0.1.

Vault's responses to each case are recorded in ``recorded/vault.json.xz``, so that only Caveau has to run. After
changing a case, record its responses again:

    VAULT_RECORD=1 scripts/test tests/differential/test_vault.py
"""

from __future__ import annotations

import hashlib
import lzma
import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field, replace
from typing import Any

import orjson

from ..peers import caveau_server, caveau_server_sealed, vault_server, vault_server_sealed
from .compare import RANDOM, Answer, Difference
from .recorded import FOLDER, TEXT, Recorded, as_recorded
from .replay import BrokenScript, Observation, Respondent, Side, dismount, play, started, with_tokens
from .script import Case, Request

FILE = FOLDER / "vault.json.xz"
_LACKING = re.compile("unsupported path|enterprise-only feature")
"""Vault's errors for operations that it does not implement, which are not compared."""
_OF_ALL = re.compile(
    r"(LIST|GET) (sys/(mounts|auth|polic|internal/ui/mounts|leases/lookup)|auth/token/roles)"
    r"|LIST (identity|auth/token)|identity/.*list=true|identity/oidc/.well-known/keys"
)
"""Requests that list objects created by any of the cases."""
_DAYS = 1_000_000  # seconds

Answers = list[Any] | None
"""Vault's responses to the requests of a case, or None if Vault lacks a feature that the case needs."""


@dataclass(slots=True)
class Recording:
    """Vault's recorded responses, keyed by case digest."""

    answers: dict[str, Answers] = field(default_factory=dict)

    @classmethod
    def load(cls) -> Recording:
        return cls(orjson.loads(lzma.decompress(FILE.read_bytes())) if FILE.exists() else {})

    def save(self, cases: Iterable[Case]) -> None:
        """Write the responses for these cases to the recording file, dropping all others."""
        retained = {key: self.answers[key] for key in sorted(map(digest, cases))}
        FILE.write_bytes(lzma.compress(orjson.dumps(retained), preset=9))


def digest(case: Case) -> str:
    """Return the key of a case in the recording. It changes with the case's name and the ``repr`` of its requests."""
    lines = [case.area, case.name, *sorted(case.needs), *map(repr, case.requests)]
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:12]


class Recorder:
    """Forwards requests to a server and records its responses."""

    def __init__(self, side: Side) -> None:
        self._side = side
        self.variables = side.variables
        self.answers: list[Any] = []

    def ask(self, request: Request) -> Answer:
        response = self._side.ask(request)
        if not request.setup:
            line, status, headers, body = as_recorded(request, response)
            self.answers.append([line, status, headers, _compared(body, request, request.depth)])
        return response


def _compared(value: Any, request: Request, depth: int, name: str = "") -> Any:
    """Reduce a recorded body to the parts that are compared. The rest would make up most of the file."""
    match value:
        case dict():
            return {key: _compared(item, request, depth - 1, key) for key, item in value.items()} if depth else {}
        case list():
            return [_compared(item, request, depth, name) for item in value]
        case str() if name not in ("errors", TEXT) and (request.shape_only or name in RANDOM):
            return ""
        case int() if request.shape_only and not isinstance(value, bool):
            return 0
    return value


def replay(cases: Iterable[Case], recording: Recording, **variables: str) -> Iterator[Observation]:
    """Run the cases against Caveau and compare with the recording. Unrecorded cases run on Vault and are added to
    it.
    """
    with ExitStack() as stack:
        dev_side = with_tokens(stack.enter_context(started(caveau_server)))
        dev_side.variables |= variables
        vault: Side | None = None
        for case in cases:
            key = digest(case)
            if key in recording.answers:
                if (responses := recording.answers[key]) is not None:
                    yield from _played(case, key, dev_side, Recorded(responses))
                continue
            if vault is None:
                vault = with_tokens(stack.enter_context(started(vault_server)), scans=False)
                vault.variables |= variables
            with ExitStack() as case_stack:
                recorder = Recorder(case_stack.enter_context(started(vault_server_sealed)) if case.sealed else vault)
                try:
                    observations = list(_played(case, key, dev_side, recorder))
                except BrokenScript:
                    recording.answers[key] = None
                    for side in (dev_side, vault):
                        dismount(case, _name(key), side)
                else:
                    recording.answers[key] = recorder.answers
                    yield from observations


def _played(case: Case, key: str, dev_side: Side, theirs: Respondent) -> Iterator[Observation]:
    """Run one case and yield its observations, omitting operations that Vault lacks and irrelevant differences."""
    with started(caveau_server_sealed) if case.sealed else nullcontext(dev_side) as ours:
        for observation in play(case, _name(key), ours, theirs):
            if not any(_LACKING.search(difference.theirs) for difference in observation.differences):
                relevant = [
                    candidate for candidate in observation.differences if _counts(candidate, observation.request)
                ]
                yield replace(observation, differences=relevant)


def _counts(difference: Difference, request: Request) -> bool:
    """Return whether a difference is due to server behaviour, and not to uptime or to data that other cases left."""
    sides = difference.ours, difference.theirs
    if re.fullmatch(r"value .*(ttl|lease_duration)", difference.aspect) and all(map(str.isdigit, sides)):
        return min(map(int, sides)) < _DAYS
    if _OF_ALL.search(request.line) and re.search(r"\[\]|type keys|[ -]c[0-9a-f]{5}/", difference.aspect):
        return False
    if "LIST identity/" in request.line and difference.aspect == "status":
        return False
    return not difference.aspect.endswith("error")  # Error messages differ between the servers.


def _name(key: str) -> str:
    """Return the value of ``$n`` for the case with this digest."""
    return f"c{key[:5]}"

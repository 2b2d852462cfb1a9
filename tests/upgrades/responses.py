"""Replays the differential scenarios against one version, and finds the responses that a later version has broken."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import orjson
from caveau.tests.differential.compare import Response, normalize
from caveau.tests.differential.replay import create_test_tokens, play_alone, start_side
from caveau.tests.differential.script import Case
from caveau.tests.support.peers import caveau_server, caveau_server_sealed

_PAYLOAD = ("data", "auth", "wrap_info")
_RANDOM_KEY = re.compile(r"(?=.*[A-Z0-9])[A-Za-z0-9]{24,}")  # such as accessors and client IDs


@dataclass(frozen=True, slots=True)
class Result:
    """What a client can depend on in one response. ``request`` is ``AREA: CASE: LINE``."""

    request: str
    status: int
    fields: frozenset[str]
    error: str

    @property
    def succeeded(self) -> bool:
        return 200 <= self.status < 400


def replay(cases: Iterable[Case], program: Sequence[str], variables: dict[str, str]) -> list[Result]:
    """Send the requests of all cases to servers that ``program`` starts."""
    results = []
    with start_side(lambda: caveau_server(program=program)) as shared:
        create_test_tokens(shared).variables |= variables
        for number, case in enumerate(cases):
            if case.sealed:
                with start_side(lambda: caveau_server_sealed(program=program)) as side:
                    exchanges = play_alone(case, f"c{number}", side)
            else:
                exchanges = play_alone(case, f"c{number}", shared)
            results += [result(f"{case.area}: {case.name}: {sent.line}", response) for sent, response in exchanges]
    return results


def result(request: str, response: Response) -> Result:
    """Summarize a response as its status and either its field paths or its error text."""
    if not 200 <= response.status < 400:
        return Result(request, response.status, frozenset(), response.body[:200].decode(errors="replace").strip())
    try:
        body = response.json
    except orjson.JSONDecodeError:
        return Result(request, response.status, frozenset({"<body>"} if response.body else ()), "")
    if isinstance(body, dict) and "request_id" in body and not any(map(body.get, _PAYLOAD)) and body.get("warnings"):
        body = None  # it only has warnings, so it becomes a 204 once their cause is fixed
    if " sys/metrics" in request and isinstance(body, dict):
        body = dict.fromkeys(body)  # the series in it depend on what has happened in the last few seconds
    return Result(request, response.status, frozenset(_fields(body, "")), "")


def _fields(value: Any, parent: str) -> Iterator[str]:
    """Yield the path of every field, such as ``data.keys[].name``, with placeholders for random names."""
    if isinstance(value, list):
        for item in value:
            yield from _fields(item, f"{parent}[]")
    elif isinstance(value, dict):
        for key, item in value.items():
            name = _RANDOM_KEY.sub("<id>", normalize(key))
            path = f"{parent}.{name}" if parent else name
            yield path
            yield from _fields(item, path)


def regressions(released: Iterable[Result], current: Iterable[Result]) -> Iterator[str]:
    """Describe each request that now fails, each field that has disappeared, and each denial that is now a success."""
    for old, new in zip(released, current, strict=True):
        if old.succeeded and not new.succeeded:
            yield f"{old.request} => fails with {new.status} {new.error}"
        elif old.status == 403 and new.succeeded:
            yield f"{old.request} => is no longer denied"
        elif old.succeeded:
            missing = old.fields - new.fields
            for path in sorted(missing):
                if path.rpartition(".")[0].removesuffix("[]") not in missing:
                    yield f"{old.request} => lacks {path}"

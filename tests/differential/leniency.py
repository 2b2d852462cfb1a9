"""Sends mistaken requests to a server, and records which of them it accepts and which a dev server logs.

Vault 2.0.1's status for each request is in ``recorded/leniency.json.xz``. After changing a transcript, record again:

    VAULT_RECORD=1 scripts/test tests/differential/test_{leniency,missing_routes}.py -n0 -m 'long or not long'
"""

import hashlib
import json
import lzma
import os
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from caveau.framework.formats.base64text import encode_urlsafe
from caveau.tests.support.peers import Server
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from . import vault
from .compare import Response
from .mistakes import with_mistakes
from .recorded import DIRECTORY
from .replay import Side, create_test_tokens, play_alone
from .script import Case, Request, load, parse
from .services import needs_slow_service

IS_RECORDING = "VAULT_RECORD" in os.environ
_FILE = DIRECTORY / "leniency.json.xz"
COMMON = "common_mistakes"
_recording = cache(vault.Recording.load)
_CLAIMS = {
    "plain": {}, "two_audiences": {"aud": ["other", "vault"]}, "mixed_audiences": {"aud": ["vault", 1]},
    "no_exp": {"exp": None, "iat": 1}, "float_exp": {"exp": 4102444800.5}, "number_issuer": {"iss": 1},
    "number_id": {"jti": 1}, "groups": {"groups": ["a"]}, "text_groups": {"groups": "a"},
    "null_groups": {"groups": None}, "no_groups": {"groups": []}, "number": {"n": 1}, "float_number": {"n": 1.0},
    "fraction": {"n": 1.5}, "boolean": {"n": True}, "list": {"n": [1]}, "object": {"n": {"a": "b"}},
}  # fmt: skip


class Outcome(NamedTuple):
    case_name: str
    request: Request
    response: Response
    logged: list[str]

    @property
    def is_accepted(self) -> bool:
        return 0 < self.response.status < 400


@cache
def transcripts() -> dict[str, list[Case]]:
    """Return the cases by area, without those that need an enterprise feature, another server or a huge body."""
    areas = {COMMON: parse(Path(__file__).with_name(f"{COMMON}.txt").read_text(), COMMON)}
    for case in load():
        is_costly = any("$pg" in request.line or "$over_32" in request.line for request in case.requests)
        vault_has_features = _recording().responses.get(vault.digest(case)) is not None
        if vault_has_features and not (case.sealed or is_costly or needs_slow_service(case)):
            areas.setdefault(case.area, []).append(case)
    return areas


def cases_of(area: str) -> list[Case]:
    """Return the cases of an area as they are written, and then with mistakes in the requests that Vault accepts."""
    cases, seen = list(transcripts()[area]), set[str]()
    for case in transcripts()[area]:
        if responses := _recording().responses.get(vault.digest(case)):
            accepted = {line for line, status, *_ in responses if status < 300}
            cases.append(with_mistakes(case, accepted, seen))
    return cases


def digest(cases: list[Case]) -> str:
    return hashlib.sha256("".join(map(vault.digest, cases)).encode()).hexdigest()[:12]


def recorded() -> dict[str, Any]:
    """Return Vault's statuses by area, and under ``operations`` those that its OpenAPI document declares."""
    return json.loads(lzma.decompress(_FILE.read_bytes())) if _FILE.exists() else {}


def record(name: str, value: Any) -> None:
    _FILE.write_bytes(lzma.compress(json.dumps(recorded() | {name: value}, sort_keys=True).encode(), preset=9))


def play(cases: list[Case], server: Server, variables: dict[str, str]) -> list[Outcome]:
    """Send the requests of all cases to a new server, and return their outcomes in order."""
    outcomes: list[Outcome] = []
    with server.log.open() as log:

        class LoggingSide(Side):
            def send(self, request: Request) -> Response:
                response = super().send(request)
                if not request.wait:  # the number of attempts varies
                    logged = [line for line in log if "Vault would reject" in line]
                    outcomes.append(Outcome(self.variables.get("n", ""), request, response, logged))
                return response

        side = create_test_tokens(LoggingSide(server, variables | dict(_jwt_variables())), scans=False)
        outcomes.clear()
        for number, case in enumerate(cases):
            play_alone(case, f"c{number}", side)
        side.close()
    return outcomes


def _jwt_variables() -> Iterator[tuple[str, str]]:
    """Yield a public key in three forms, and a JWT for each item of ``_CLAIMS``."""
    key = ec.derive_private_key(1, ec.SECP256R1())
    pem = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    yield "jwt_key", pem.replace("\n", "\\n")
    yield "one_line_key", pem.replace("\n", " ")
    yield "indented_key", pem.replace("\n", "\\n  ")
    for name, claims in _CLAIMS.items():
        parts = {"alg": "ES256"}, {"sub": "app", "aud": "vault", "exp": 4102444800, "iat": 1} | claims
        signed = ".".join(encode_urlsafe(json.dumps(part).encode()) for part in parts)
        numbers = utils.decode_dss_signature(key.sign(signed.encode(), ec.ECDSA(hashes.SHA256())))
        yield f"jwt_{name}", f"{signed}.{encode_urlsafe(b''.join(number.to_bytes(32) for number in numbers))}"

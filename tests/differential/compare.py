"""Compares two responses to the same request, after normalizing values that always differ (IDs, times, tokens)."""

import re
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import orjson

# Every header that a client may act on. Date and Content-Length are irrelevant to compatibility.
HEADERS = (
    "Allow",
    "Cache-Control",
    "Connection",
    "Content-Disposition",
    "Content-Type",
    "Location",
    "Retry-After",
    "Strict-Transport-Security",
    "Vary",
    "WWW-Authenticate",
    "X-Vault-Index",
    "Access-Control-Allow-Origin",
    "Access-Control-Allow-Methods",
    "Access-Control-Allow-Headers",
)

_NOISE = (
    (re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----.*?-----END \1-----", re.DOTALL), r"<\1>"),
    (re.compile(r"(?<![A-Za-z0-9+/_-])M[A-Za-z][A-Za-z0-9+/]{60,}={0,2}"), "<DER>"),
    (re.compile("\\A0\ufffd.*", re.DOTALL), "<DER>"),
    (re.compile(r"(?<=/)[A-Za-z0-9]{24}\Z"), "<lease>"),
    (re.compile(r"\bvault-eab-0-[\w-]+"), "<EAB key>"),
    (re.compile(r"\b(?:[0-9a-f]{2}:){15,}[0-9a-f]{2}\b"), "<serial>"),
    (
        re.compile(r"\bhvs\.[A-Za-z0-9_-]{24,}(?:\.[A-Za-z0-9]{6})?|\bs\.[A-Za-z0-9]{24}(?:\.[A-Za-z0-9]{6})?\b"),
        "<token>",
    ),
    (re.compile(r"\b(?:hvb|b)\.[A-Za-z0-9_-]{40,}"), "<batch token>"),
    (re.compile(r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b"), "<uuid>"),
    (re.compile(r"\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)"), "<time>"),
    (re.compile(r"\b\d\d [A-Z][a-z][a-z] \d\d \d\d:\d\d UTC"), "<time>"),
    (re.compile(r"\b([a-z][a-z0-9-]*(?:_[a-z]+)?)_[0-9a-f]{8}\b"), r"\1_<hex>"),
    (re.compile(r"\bvault-cluster-[0-9a-f]{8}\b"), "<cluster>"),
    (re.compile(r"\bh(?:[0-9a-f]{64}|[0-9a-f]{44})(?:\.[A-Za-z0-9]{6})?\b"), "<token lease>"),
    (re.compile(r"\b[0-9a-f]{64,}\b"), "<hex>"),
    (re.compile(r"\b127\.0\.0\.1:\d+"), "<address>"),
    (re.compile(r"(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{43}="), "<base64>"),
    (  # This warning depends on whether the clock has ticked to the next second since the token was created.
        re.compile(
            r"WARNING! The following warnings were returned from \w+: \* TTL of \"\w+\" exceeded the effective "
            r"max_ttl of \"\d+h59m\d+s\"; TTL value is capped accordingly\s*".replace(" ", r"\s+")
        ),
        "",
    ),
    (re.compile(r'(effective max_ttl of )"\d+h59m\d+s"'), r"\1<what is left of it>"),
    (re.compile(r"(?<![\d.])\d{1,2}\.\d{1,2}\.\d{1,2}(?:\+[\w.]+)?\b(?!\.)"), "<version>"),
    (
        re.compile(r"(?<![\w/+.-])(?:(?=\w*[A-Z])[A-Za-z0-9]{24}|[0-9a-f]{32})(?:\.[A-Za-z0-9]{6})?(?![\w/+=-])"),
        "<accessor>",
    ),
    (re.compile(r"\b(id +)[A-Za-z0-9]{6}(?=\s+locked)"), r"\1<namespace>"),
    (re.compile(r"\b(v-\w+-\w+-)(?:[A-Za-z0-9]{20}-\d{10}|\d{10}-[a-z0-9]{24})\b"), r"\1<random>"),
)
# Fields whose values are random and have no format that a pattern could match.
RANDOM_FIELDS = {
    "backup",
    "otp",
    "encoded_token",
    "encoded_root_token",
    "keys_base64[]",
    "unseal_keys_b64[]",
    "random_bytes",
    "password",
    "service_account_token",
}
_NAMESPACE_ID = re.compile(r"[A-Za-z0-9]{6}")
_MAX_SKEW_SECONDS = 60  # The time that may pass between the two servers' responses on a busy machine.
_MIN_UNIX_TIME = 1_500_000_000


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response. A ``status`` of 0 means that the server dropped the connection."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return orjson.loads(self.body)


@dataclass(frozen=True, slots=True)
class Difference:
    """One difference between two responses.

    ``aspect`` is ``status``, ``header NAME``, ``error`` or ``body``, or else ``keys``, ``type`` or ``value`` followed
    by the path in the JSON body.
    """

    aspect: str
    ours: str
    theirs: str

    @property
    def is_value_difference(self) -> bool:
        return self.aspect.startswith("value ")


@lru_cache(1 << 14)  # Most inputs are the same headers, keys and errors.
def normalize(text: str) -> str:
    """Replace IDs, times, tokens and other variable parts of ``text`` with placeholders."""
    for pattern, name in _NOISE:
        text = pattern.sub(name, text)
    return text


def _json_type(value: Any) -> str:
    match value:
        case None:
            return "null"
        case bool():
            return "bool"
        case int() | float():
            return "number"
        case str():
            return "string"
        case list():
            return "list" if value else "empty list"
        case _:
            return "object"


def is_same_number(ours: float, theirs: float) -> bool:
    """Return whether two numbers are equal, or differ only because the servers were called at different times."""
    return (
        abs(ours - theirs) <= (min(_MAX_SKEW_SECONDS, ours / 10) if ours > 30 else 0)
        or min(ours, theirs) > _MIN_UNIX_TIME
    )


def _compare_json(ours: Any, theirs: Any, path: str, depth: int) -> list[Difference]:
    """Return the differences between two JSON values at ``path``, descending at most ``depth`` levels of objects."""
    label = path or "."
    if _json_type(ours) != _json_type(theirs):
        return [Difference(f"type {label}", _json_type(ours), _json_type(theirs))]
    if isinstance(ours, dict):
        if depth == 0:
            return []
        mine, other = ({normalize(k): v for k, v in side.items()} for side in (ours, theirs))
        inner = f"{path}." if path else ""
        mismatches = [
            Difference(
                f"keys {inner}{key}",
                _json_type(mine[key]) if key in mine else "absent",
                _json_type(other[key]) if key in other else "absent",
            )
            for key in sorted(mine.keys() ^ other.keys())
        ]
        for key in sorted(mine.keys() & other.keys()):
            mismatches += _compare_json(mine[key], other[key], inner + key, depth - 1)
        return mismatches
    if isinstance(ours, list):
        if path.endswith("errors"):
            our_errors, their_errors = ("\n".join(normalize(str(e)) for e in side) for side in (ours, theirs))
            return [Difference("error", our_errors, their_errors)] if our_errors != their_errors else []
        mismatches = []
        if len(ours) != len(theirs):
            mismatches.append(Difference(f"value {label}[]", f"{len(ours)} items", f"{len(theirs)} items"))
        for mine, other in zip(ours, theirs, strict=False):
            mismatches += [d for d in _compare_json(mine, other, f"{path}[]", depth) if d not in mismatches]
        return mismatches
    if isinstance(ours, str):
        last = path.rpartition(".")[2]
        same = normalize(ours) == normalize(theirs) or last in RANDOM_FIELDS
        same = same or (last == "id" and bool(_NAMESPACE_ID.fullmatch(ours) and _NAMESPACE_ID.fullmatch(theirs)))
    elif isinstance(ours, bool) or ours is None:
        same = ours == theirs
    else:
        same = is_same_number(ours, theirs)
    return [] if same else [Difference(f"value {label}", normalize(str(ours)), normalize(str(theirs)))]


def _compare_bodies(ours: bytes, theirs: bytes, depth: int) -> list[Difference]:
    """Compare two bodies as JSON or, if either is not JSON, by their first 300 normalized characters."""
    try:
        mine, other = orjson.loads(ours), orjson.loads(theirs)
    except orjson.JSONDecodeError:
        mine, other = (normalize(side.decode(errors="replace"))[:300] for side in (ours, theirs))
        return [Difference("body", mine, other)] if mine != other else []
    if isinstance(mine, dict) and isinstance(other, dict) and ("errors" in mine) != ("errors" in other):
        return [Difference("error", *(normalize(str(s.get("errors", "no errors"))) for s in (mine, other)))]
    return _compare_json(mine, other, "", depth)


def differences(ours: Response, theirs: Response, *, depth: int = 99, values: bool = True) -> list[Difference]:
    """Return all differences between two responses. Differences in JSON values are omitted unless ``values`` is set."""
    mismatches = []
    if ours.status != theirs.status:
        mismatches.append(Difference("status", str(ours.status), str(theirs.status)))
    for name in HEADERS:
        mine, other = (normalize(side.headers.get(name.lower(), "absent")) for side in (ours, theirs))
        if mine != other:
            mismatches.append(Difference(f"header {name}", mine, other))
    mismatches += _compare_bodies(ours.body, theirs.body, depth)
    return [
        d
        for d in mismatches
        if (values or not d.is_value_difference) and not (theirs.status == 500 and _is_multierror_wrapping(d))
    ]


def _is_multierror_wrapping(difference: Difference) -> bool:
    """Return whether the errors differ only by the Go multierror format in which OpenBao reports unexpected errors."""
    return difference.aspect == "error" and difference.theirs == f"1 error occurred:\n\t* {difference.ours}\n\n"

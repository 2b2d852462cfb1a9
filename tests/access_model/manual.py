"""The manual's table of credentials, which says what revokes and what suspends each kind."""

from pathlib import Path
from typing import NamedTuple

PAGE = "docs/details/revocation.md"


class Row(NamedTuple):
    name: str
    revoked_by: frozenset[str]
    suspended_by: frozenset[str]


def _table(name):
    text = (Path(__file__).parents[2] / PAGE).read_text()
    lines = text.partition(f"<!-- begin {name} -->\n")[2].partition("<!-- end")[0].splitlines()
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines[2:]]


EVENTS = frozenset(name for name, _ in _table("events"))
ROWS = [
    Row(name, *(EVENTS.intersection(cell.split(", ")) for cell in (revoked_by, suspended_by)))
    for name, _, revoked_by, suspended_by in _table("credentials")
]


def _row(beginning):
    (row,) = (row for row in ROWS if row.name.startswith(beginning))
    return row


TOKEN = _row("Token,")
BATCH_TOKEN = _row("Batch token")
LEASE = _row("Lease,")
BATCH_LEASE = _row("Lease of a batch token")
ORPHAN = _row("Orphan token")
PENDING_LOGIN = _row("Login that waits")
CODE = _row("OIDC authorization code")
APPLICATION_LOGIN = _row("OIDC refresh token")
ACCESS_TOKEN = _row("OIDC access token")
INVITATION = _row("Invitation for")
ISSUED_INVITATION = _row("Invitation that")
APPROVAL = _row("Approval")
JOIN_CODE = _row("Unused join code")
RAFT_JOIN_TOKEN = _row("Unused Raft join token")
PASSKEY_LOGIN = _row("Passkey in place")
FUTURE_FACTOR = _row("Passkey of a user without")
FACTOR = _row("Second factor")
WEBHOOK = _row("Webhook")
MACHINE_CERTIFICATE = _row("Certificate of a machine")
CERTIFICATE_NAME = _row("Name for")
ID_TOKEN = _row("ID token")
INDEPENDENT = _row("AppRole secret ID")

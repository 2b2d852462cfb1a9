"""The audit log records each request of an operation, and contains no token or password."""

import orjson
from caveau.tests.access_model.world import PASSWORDS


def check_log(step, requests):
    """Check the entries that were written since the log was emptied."""
    world = step.world
    text = world.audit_log.read_text()
    entries = [orjson.loads(line) for line in text.splitlines()]
    recorded = {entry["request"]["path"].rstrip("/") for entry in entries if entry["type"] == "response"}
    for method, path, reply in requests:
        if reply and path.rstrip("/") not in recorded:
            step.violate("Audit", f"{step.operation} is not audited", f"{method} {path}")
    secrets = [each.secret for each in world.ledger.all if isinstance(each.secret, str)]
    if any(secret in text for secret in (*secrets, *PASSWORDS)):
        step.violate("Audit", f"{step.operation} writes a secret to the audit log")

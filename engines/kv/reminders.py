"""Reminder events and problems for secrets that have an ``expires`` date in their custom metadata.

The ID of a scheduled reminder includes the expiry date that it is for. If that date has changed by the time the
reminder is due, the reminder is ignored.
"""

from contextlib import suppress

from ...common.clock import rfc3339
from ...framework.storage import View
from ...framework.toolkit.expiry import mark_due
from ...framework.toolkit.kv_backend import EXPIRES, KvBackend, expiry
from .records import Secret, is_readable

TASK_PREFIX = "reminders/"
PROBLEM_KIND = "secret_expiry"
_DAY_SECONDS = 86400
_PROBLEM_DAYS_BEFORE = 7
_DAYS_BEFORE = (30, _PROBLEM_DAYS_BEFORE, 1, 0)


def reportable_expiry(secret: Secret, now: float) -> float | None:
    """Return when a secret expires if that is a problem now, and otherwise None.

    A secret without any version counts, because its metadata may track a credential that is stored elsewhere.
    """
    if not secret.custom_metadata or secret.custom_metadata.get(EXPIRES, "") == secret.dismissed_expiry:
        return None
    latest = secret.get_version(secret.current_version)
    if latest is not None and not is_readable(latest, now):
        return None
    with suppress(ValueError):
        expires_at = expiry(secret.custom_metadata)
        if expires_at is not None and expires_at - _PROBLEM_DAYS_BEFORE * _DAY_SECONDS <= now:
            return expires_at
    return None


def update_problem(engine: KvBackend, storage: View, path: str, secret: Secret | None) -> None:
    """Mark a secret for the server's next check if it is a problem, or else clear its problem immediately."""
    if secret is not None and reportable_expiry(secret, engine.clock.time()) is not None:
        mark_due(storage, path)
    elif engine.context.problems.of_kind(PROBLEM_KIND):
        engine.context.job(path, PROBLEM_KIND).clear()


def expiry_warnings(secret: Secret) -> list[str]:
    """Return a warning if the secret's ``expires`` custom metadata is not a valid date."""
    try:
        expiry(secret.custom_metadata or {})
    except ValueError:
        return [f"{EXPIRES} is not a date such as 2027-01-31, so no reminder will be sent"]
    return []


def schedule(engine: KvBackend, storage: View, path: str, secret: Secret) -> None:
    """Schedule the next expiry reminder for a secret, if it has a future ``expires`` date."""
    with suppress(ValueError):
        expires_at = expiry(secret.custom_metadata or {})
        if expires_at is None or engine.context.system is None:
            return
        now = engine.clock.time()
        for days in _DAYS_BEFORE:
            if (remind_at := expires_at - days * _DAY_SECONDS) > now:
                engine.context.system.schedule(storage, remind_at, f"{TASK_PREFIX}{int(expires_at)}/{path}")
                return


def send_reminder(engine: KvBackend, storage: View, path: str, secret: Secret, until: str) -> None:
    """Publish a reminder that is due, and schedule the next one.

    ``until`` is the expiry time that the reminder was scheduled for. Nothing happens if it has changed since.
    """
    with suppress(ValueError):
        expires_at = expiry(secret.custom_metadata or {})
        if expires_at is None or until != str(int(expires_at)) or engine.context.system is None:
            return
        days = round((expires_at - engine.clock.time()) / _DAY_SECONDS)
        details = {"data_path": f"data/{path}", EXPIRES: rfc3339(expires_at), "days": str(days), "modified": "false"}
        engine.context.system.notify("kv-v2/expires", f"metadata/{path}", lambda: details, storage=storage)
        update_problem(engine, storage, path, secret)
        schedule(engine, storage, path, secret)

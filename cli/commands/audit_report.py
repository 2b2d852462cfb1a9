"""``audit report``: what was unusual in an audit log, and who has read a secret."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .. import durations, terminal
from ..command import Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.anomalies.log import AuditLog


def report(run: Invocation) -> int:
    from ...server.anomalies.log import AuditLog, Unreadable

    log = AuditLog(run.args)
    secret = run.flags.text("path")
    try:
        code = _readers(run, log, secret) if secret else _unusual(run, log)
    except Unreadable as error:
        raise CommandError(str(error), 1) from None
    if log.damaged:
        named = "\n".join(f"  {each}" for each in log.damage)
        terminal.warn(f"{log.damaged:,} lines have no audit entry, and were skipped. The first ones:\n{named}")
    return code


def _readers(run: Invocation, log: AuditLog, secret: str) -> int:
    from ...framework.clock import rfc3339
    from ...server.anomalies.access import Readers

    secret = secret.lstrip("/").removeprefix("v1/")
    readers = Readers(secret)
    begins = float("inf")
    for access in log:
        readers.see(access)
        begins = min(begins, access.time)
    _check(log)
    found: list[dict[str, Any]] = [
        {
            "last_read": rfc3339(each.last.time),
            "identity": each.last.name,
            "entity_id": each.last.entity_id,
            "address": each.last.address,
            "reads": each.reads,
            "first_read": rfc3339(each.first),
        }
        for each in readers.newest_first()
    ]
    if not run.table:
        return run.data({"path": secret, "entries": log.entries, "readers": found})
    if not found:
        what = f"anything below {secret}" if secret.endswith("/") else secret
        mount = "" if "/" in secret else " The path of a secret begins with its mount, such as secret/."
        return run.say(f"Nobody has read {what} since {rfc3339(begins)}, when these files begin.{mount}")
    rows = [(each["last_read"], each["identity"], each["address"], str(each["reads"])) for each in found]
    return run.rows(rows, ("Last Read", "Identity", "Address", "Reads"))


def _unusual(run: Invocation, log: AuditLog) -> int:
    from ...server.anomalies.detector import findings
    from ...server.config.model import AnomalyDetectionConfig

    learning_period = run.flags.number("learning-period") / durations.SECOND
    found = [each.shown() for each in findings(log, AnomalyDetectionConfig(learning_period=learning_period))]
    _check(log)
    if not run.table:
        return run.data({"entries": log.entries, "findings": found})
    if not found:
        return run.say(f"Nothing was unusual in {log.entries:,} entries.")
    rows = [(each["time"], each["kind"], each["identity"], each["address"], each["reason"]) for each in found]
    return run.rows(rows, ("Time", "Kind", "Identity", "Address", "Reason"))


def _check(log: AuditLog) -> None:
    if not log.entries:
        where = "\n".join(f"  {each}" for each in log.damage)
        raise CommandError(f"There are no audit entries.\n{where}".rstrip(), 1)


REPORT = Command(
    "report", report,
    "Shows what was unusual in an audit log of Caveau, OpenBao or Vault: request rates, paths that a client has never\n"
    "read before, bursts of refusals, and new networks. Each client is compared with what it did before.\n\n"
    "    $ caveau audit report /var/log/caveau/audit*.log\n\n"
    "With -path, shows who has read a secret, the last reader first:\n\n"
    "    $ caveau audit report -path=secret/data/db /var/log/caveau/audit.log\n\n"
    "The files may be compressed with gzip, bzip2 or xz. Standard input is called -.",
    summary="Show what was unusual in a log, or who has read a secret", usage="[options] FILE...", arity=Arity(1, None),
    flags=(
        Flag("learning-period", "duration", "How long a client must be known before its requests can be unusual. "
             "The default is 72h.",
             72 * durations.HOUR),
        Flag("path", "string", "Path of a secret, or of a folder with a slash at the end. Shows who has read it."),
    ),
    http=False, formats=True,
)  # fmt: skip

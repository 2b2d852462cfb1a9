"""``audit report``: find anomalies in an audit log, or list the readers of a secret."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from math import inf
from typing import TYPE_CHECKING, Any

from ...common import durations
from ...common.text import printable
from .. import environment, terminal
from ..command import Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.audit.anomalies.access import Reader
    from ...server.audit.anomalies.log import AuditLog


def report(run: Invocation) -> int:
    """Analyze audit log files: print their anomalies or, with ``-path``, the readers of a secret."""
    from ...server.audit.anomalies.log import AuditLog, UnreadableLog

    log = AuditLog(run.args)
    secret = run.flags.get_string("path")
    try:
        code = _print_readers(run, log, secret) if secret else _print_anomalies(run, log)
    except UnreadableLog as error:
        raise CommandError(str(error), 1) from None
    if log.damaged:
        locations = "\n".join(f"  {location}" for location in log.damage)
        terminal.warn(f"Skipped {log.damaged:,} lines that are not valid audit entries, starting with:\n{locations}")
    return code


def _print_readers(run: Invocation, log: AuditLog, secret: str) -> int:
    """Print the identities that read the path ``secret`` according to the log, most recent first."""
    from ...common.clock import rfc3339
    from ...server.audit.anomalies.access import MAX_READERS, Readers
    from ...server.audit.anomalies.blind_spots import BlindSpots

    secret = secret.lstrip("/").removeprefix("v1/")
    # Scripts pass full paths whatever their environment says, so only the flag makes a path relative.
    namespace = run.flags.get_string("namespace")
    meant = _in_namespace(secret, namespace or environment.lookup("NAMESPACE"))
    if namespace:
        secret = meant
    readers, blind_spots = Readers(secret), BlindSpots(secret)
    log_start = inf
    for access in log:
        readers.observe(access)
        blind_spots.observe(access)
        log_start = min(log_start, access.time)
    _require_entries(log)
    records: list[dict[str, Any]] = [
        {
            "last_read": rfc3339(reader.last.time),
            "identity": readers.name_of(reader),
            "entity_id": reader.last.entity_id,
            "address": reader.last.address,
            "reads": reader.reads,
            "first_read": rfc3339(reader.first),
        }
        for reader in readers.newest_first()
    ]
    if readers.is_truncated:
        terminal.warn(f"Only the {MAX_READERS:,} most recent readers are listed, and their counts may be too low.")
    notes = [printable(note) for note in blind_spots.notes()]
    if meant != secret:
        variable = environment.variable_name("NAMESPACE")
        notes.append(printable(f"This report ignores {variable}. For the secret in that namespace, use -path={meant}"))
    if not run.is_table:
        omissions = {"skipped_lines": log.damaged, "truncated": readers.is_truncated, "notes": notes}
        return run.print_data({"path": secret, "entries": log.entries, "readers": records, **omissions})
    if not records:
        return run.echo("\n".join([_no_readers_message(log, secret, log_start), *notes]))
    for note in notes:
        terminal.warn(note)
    rows = [
        (record["last_read"], _identity(record, reader), record["address"], str(record["reads"]))
        for record, reader in zip(records, readers.newest_first(), strict=True)
    ]
    return _print_table(run, rows, ("Last Read", "Identity", "Address", "Reads"))


def _in_namespace(path: str, namespace: str) -> str:
    prefix = namespace.strip("/") + "/"
    return path if prefix in ("/", "root/") or path.startswith(prefix) else prefix + path


def _identity(record: dict[str, Any], reader: Reader) -> str:
    """Add the entity to a name that its user has chosen."""
    is_own_choice = reader.last.is_by_child_token and record["identity"] == reader.last.name
    entity = f" of entity {record['entity_id']}" if is_own_choice and record["entity_id"] else ""
    return f"{record['identity']}{entity}"


def _no_readers_message(log: AuditLog, secret: str, log_start: float) -> str:
    """Describe only this log. It cannot prove that nobody has read the secret."""
    from ...common.clock import rfc3339

    subject = f"anything below {secret}" if secret.endswith("/") else secret
    if log_start == inf:
        return f"The log has no response entries, so it cannot show who has read {subject}."
    if "*" in secret[:-1]:
        return f"No read of {subject} was found, but * is a wildcard only at the end of a path. Use + for a segment."
    finding = f"This log has no read of {subject} since its start ({rfc3339(log_start)})"
    if log.damaged:
        return f"{finding}, but the skipped lines may contain some."
    mount_hint = "" if "/" in secret else " The path of a secret begins with its mount, such as secret/."
    return f"{finding}.{mount_hint}"


def _print_anomalies(run: Invocation, log: AuditLog) -> int:
    """Run anomaly detection on the log and print the findings."""
    from ...server.audit.anomalies.detector import Detector, run_detector
    from ...server.config.model import AnomalyDetectionConfig

    learning_period = run.flags.get_int("learning-period") / durations.SECOND
    detector = Detector(AnomalyDetectionConfig(learning_period=learning_period))
    anomalies = [finding.to_dict() for finding in run_detector(detector, log)]
    _require_entries(log)
    if detector.skipped:
        terminal.warn(f"{detector.skipped:,} requests were not checked: their window had too many clients or paths.")
    if not run.is_table:
        omissions = {"skipped_lines": log.damaged, "truncated": bool(detector.skipped)}
        return run.print_data({"entries": log.entries, "findings": anomalies, **omissions})
    if not anomalies:
        return run.echo(f"No anomalies found in {log.entries:,} entries.")
    rows = [
        (finding["time"], finding["kind"], finding["identity"], finding["address"], finding["reason"])
        for finding in anomalies
    ]
    return _print_table(run, rows, ("Time", "Kind", "Identity", "Address", "Reason"))


def _print_table(run: Invocation, rows: Iterable[Sequence[str]], header: Sequence[str]) -> int:
    return run.print_table([[printable(cell) for cell in row] for row in rows], header)


def _require_entries(log: AuditLog) -> None:
    """Raise CommandError if the log contains no valid audit entries."""
    if not log.entries:
        locations = "\n".join(f"  {location}" for location in log.damage)
        raise CommandError(f"No audit entries found.\n{locations}".rstrip(), 1)


REPORT = Command(
    "report",
    report,
    "Reports anomalies in a Caveau, OpenBao or Vault audit log: unusual request rates, paths that a "
    "client has never\n"
    "read before, bursts of denied requests, and requests from new networks. Each client is compared "
    "with its own\n"
    "history.\n\n    $ caveau audit report /var/log/caveau/audit*.log\n\n"
    "With -path, the command lists who has read a secret, most recent first:\n\n"
    "    $ caveau audit report -path=secret/data/db /var/log/caveau/audit.log\n\n"
    "Identity is the token's display name, followed by its AppRole, or by its policies if it has no entity.\n"
    "-format=json adds the entity_id. A child token counts for its user's login, and a wrapped response for the\n"
    "client that requested it. Tokens without an entity share a row unless their display names, policies or\n"
    "addresses differ. The check-out of an LDAP account counts as a read of its library, such as ldap/library/ops.\n\n"
    'The log files may be compressed with gzip, bzip2, xz or zstd. Use "-" to read from standard input.',
    summary="Report anomalies in an audit log, or list who read a secret",
    usage="[options] FILE...",
    arity=Arity(1, None),
    flags=(
        Flag(
            "learning-period",
            "duration",
            "How long a client is observed before its requests can be reported as anomalies. The default is 72h.",
            72 * durations.HOUR,
        ),
        Flag("path", "string", "List who has read the secret at this path. For a folder, add a trailing slash."),
        Flag("namespace", "string", "Namespace of -path, unless the path starts with it."),
    ),
    http=False,
    formats=True,
)

"""The command ``pki health-check``: finds problems and possible improvements of a pki mount."""

from __future__ import annotations

import json
from typing import Any

from .. import files
from ..client import APIError, ClientError
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .pki_checks import (
    CHECKS,
    CRITICAL,
    INFORMATIONAL,
    INVALID_VERSION,
    OK,
    STATUS,
    WARNING,
    Check,
    Denied,
    Finding,
    Mount,
    Settings,
    unreadable,
)

_INDICATORS = {"default": INFORMATIONAL, "informational": INFORMATIONAL, "warning": WARNING, "critical": CRITICAL,
               "permission": INVALID_VERSION}  # fmt: skip


def health_check(run: Invocation) -> int:
    if run.flags.on("list"):
        defaults = {check.__name__: known for check, known in sorted(CHECKS.items(), key=lambda each: each[0].__name__)}
        if not run.table:
            return run.data(defaults)
        return run.say("Default health check config:") or run.say(json.dumps(defaults, indent=2, sort_keys=True))
    if len(run.args) != 1:
        raise CommandError(f"Expected one argument, the path of a pki mount, got {len(run.args)}", 1)
    settings = _settings(run)
    if (indicator := run.flags.text("return-indicator")) not in _INDICATORS:
        raise CommandError(f"-return-indicator: use one of {', '.join(_INDICATORS)}", 1)
    mount = Mount(run, run.args[0])
    if not _is_pki(run, mount):
        raise CommandError(f"{mount.path} is no pki mount", 1)
    found: dict[str, list[Finding]] = {}
    for check in CHECKS:
        known = settings[check.__name__]
        if known.get("enabled", not run.flags.on("default-disabled")):
            found[check.__name__] = _findings(check, mount, known)
            if run.table:
                _print(run, check.__name__, found[check.__name__])
    if not run.table:
        run.data({name: [each.described for each in findings] for name, findings in sorted(found.items())})
    worst = max((each.status for findings in found.values() for each in findings), default=OK)
    return worst if worst >= _INDICATORS[indicator] else 0


def _is_pki(run: Invocation, mount: Mount) -> bool:
    """Read a path that every pki mount has and everybody may read. Without an issuer, the answer is an error."""
    try:
        return bool((run.client.read(f"{mount.path}/cert/ca") or {}).get("data"))
    except APIError:
        return True
    except ClientError as e:
        raise CommandError(f"Error reading {mount.path}: {e}", 1) from e


def _findings(check: Check, mount: Mount, settings: Settings) -> list[Finding]:
    found = []
    try:
        for each in check(mount, settings):
            path = each.endpoint if each.endpoint.startswith("/") else f"/{mount.path}/{each.endpoint}"
            found.append(each._replace(endpoint=path))
    except Denied as denied:
        found.append(unreadable(denied))
    except APIError as e:
        status = INVALID_VERSION if e.status in (404, 405) else CRITICAL
        found.append(Finding(status, f"/{mount.path}", f"The server did not answer: {e}"))
    except (ClientError, ValueError) as e:
        found.append(Finding(CRITICAL, f"/{mount.path}", f"What the server says cannot be read: {e}"))
    return found


def _print(run: Invocation, name: str, findings: list[Finding]) -> None:
    run.say(f"{name}\n{'-' * len(name)}")
    run.rows([(STATUS[each.status], each.endpoint, each.message) for each in findings], Finding._fields)
    run.say("\n")


def _settings(run: Invocation) -> dict[str, dict[str, Any]]:
    """Return the settings of every check: those in the file of -health-config, and defaults for the others."""
    given: Any = {}
    if path := run.flags.text("health-config"):
        try:
            given = json.loads(files.text(path))
        except ValueError as e:
            raise CommandError(f"-health-config: {path} is not JSON: {e}", 1) from e
    known = {check.__name__: defaults for check, defaults in CHECKS.items()}
    if not isinstance(given, dict) or not all(isinstance(each, dict) for each in given.values()):
        raise CommandError("-health-config: expected an object with an object for each check", 1)
    for name, changes in given.items():
        if unknown := (set() if name in known else {name}) or changes.keys() - known[name].keys() - {"enabled"}:
            raise CommandError(f"-health-config: there is no {min(unknown)}; -list shows all checks and settings", 1)
    return {name: defaults | given.get(name, {}) for name, defaults in known.items()}


HEALTH_CHECK = Command(
    "health-check", health_check,
    "Checks a pki mount for good practice, and for problems such as certificates that\n"
    "expire soon. A file can disable checks that do not fit, or change their limits.\n\n"
    "    $ caveau pki health-check pki\n"
    "    $ caveau pki health-check -health-config=checks.json pki\n\n"
    "The exit code shows the worst result: 2 advice, 3 a warning, 4 something critical,\n"
    "5 a server that lacks what a check asks for, 6 a token that may not read it.",
    usage="[options] MOUNT", arity=None, formats=True,
    flags=(
        Flag("default-disabled", "bool", "Run only the checks that the file enables."),
        Flag("health-config", "string", "JSON file with settings of the checks."),
        Flag("list", "bool", "Show the checks with their settings, and run none."),
        Flag("return-indicator", "string", "Lowest severity with an exit code other than 0: informational, warning,\n"
             "critical or permission; default means informational.", default="default"),
    ),
)  # fmt: skip

"""``pki health-check``: find problems and possible improvements in a PKI mount."""

from __future__ import annotations

import json
from typing import Any

from .. import files
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, ClientError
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
    Finding,
    Mount,
    ReadDenied,
    Settings,
    permission_finding,
)

_INDICATORS = {"default": INFORMATIONAL, "informational": INFORMATIONAL, "warning": WARNING, "critical": CRITICAL,
               "permission": INVALID_VERSION}  # fmt: skip


def health_check(run: Invocation) -> int:
    """Run the enabled checks on a PKI mount and print the findings.

    The exit code is the worst status, or 0 if that is below the level in ``-return-indicator``.
    """
    if run.flags.get_bool("list"):
        defaults = {
            check.__name__: check_defaults
            for check, check_defaults in sorted(CHECKS.items(), key=lambda item: item[0].__name__)
        }
        if not run.is_table:
            return run.print_data(defaults)
        return run.echo("Default health check config:") or run.echo(json.dumps(defaults, indent=2, sort_keys=True))
    if len(run.args) != 1:
        raise CommandError(f"Expected one argument, the path of a pki mount, got {len(run.args)}", 1)
    settings = _load_settings(run)
    if (indicator := run.flags.get_string("return-indicator")) not in _INDICATORS:
        raise CommandError(f"-return-indicator: use one of {', '.join(_INDICATORS)}", 1)
    mount = Mount(run, run.args[0])
    if not _is_pki(run, mount):
        raise CommandError(f"{mount.path} is not a PKI mount", 1)
    results: dict[str, list[Finding]] = {}
    for check in CHECKS:
        check_settings = settings[check.__name__]
        if check_settings.get("enabled", not run.flags.get_bool("default-disabled")):
            results[check.__name__] = _run_check(check, mount, check_settings)
            if run.is_table:
                _print_findings(run, check.__name__, results[check.__name__])
    if not run.is_table:
        run.print_data({name: [finding.output for finding in findings] for name, findings in sorted(results.items())})
    worst = max((finding.status for findings in results.values() for finding in findings), default=OK)
    return worst if worst >= _INDICATORS[indicator] else 0


def _is_pki(run: Invocation, mount: Mount) -> bool:
    """Return whether the mount appears to be a PKI engine, by reading its unauthenticated ``cert/ca`` path.

    An API error counts as yes, because a PKI mount without an issuer returns one.
    """
    try:
        return bool((run.client.read(f"{mount.path}/cert/ca") or {}).get("data"))
    except APIError:
        return True
    except ClientError as e:
        raise CommandError(f"Error reading {mount.path}: {e}", 1) from e


def _run_check(check: Check, mount: Mount, settings: Settings) -> list[Finding]:
    """Run one check, and return its findings with absolute paths. Errors are returned as findings too."""
    findings = []
    try:
        for finding in check(mount, settings):
            path = finding.endpoint if finding.endpoint.startswith("/") else f"/{mount.path}/{finding.endpoint}"
            findings.append(finding._replace(endpoint=path))
    except ReadDenied as denied:
        findings.append(permission_finding(denied))
    except APIError as e:
        status = INVALID_VERSION if e.status in (404, 405) else CRITICAL
        findings.append(Finding(status, f"/{mount.path}", f"The request to the server failed: {e}"))
    except (ClientError, ValueError) as e:
        findings.append(Finding(CRITICAL, f"/{mount.path}", f"The server's response cannot be read: {e}"))
    return findings


def _print_findings(run: Invocation, name: str, findings: list[Finding]) -> None:
    """Print the findings of the health check ``name`` as a titled table of status, endpoint and message."""
    run.echo(f"{name}\n{'-' * len(name)}")
    run.print_table(
        [(STATUS[finding.status], finding.endpoint, finding.message) for finding in findings], Finding._fields
    )
    run.echo("\n")


def _load_settings(run: Invocation) -> dict[str, dict[str, Any]]:
    """Return the settings of every check: its defaults, overridden by the ``-health-config`` file."""
    overrides: Any = {}
    if path := run.flags.get_string("health-config"):
        try:
            overrides = json.loads(files.read_text(path))
        except ValueError as e:
            raise CommandError(f"-health-config: {path} is not JSON: {e}", 1) from e
    all_defaults = {check.__name__: defaults for check, defaults in CHECKS.items()}
    if not isinstance(overrides, dict) or not all(isinstance(value, dict) for value in overrides.values()):
        raise CommandError("-health-config: expected an object with an object for each check", 1)
    for name, changes in overrides.items():
        if unknown := (set() if name in all_defaults else {name}) or changes.keys() - all_defaults[name].keys() - {
            "enabled"
        }:
            raise CommandError(
                f"-health-config: unknown check or setting {min(unknown)}; use -list to show all checks and settings", 1
            )
    return {name: defaults | overrides.get(name, {}) for name, defaults in all_defaults.items()}


HEALTH_CHECK = Command(
    "health-check", health_check,
    "Checks a PKI mount for deviations from best practices and for problems, such as certificates that "
    "expire\nsoon. Use -health-config to disable checks or change their thresholds.\n\n"
    "    $ caveau pki health-check pki\n"
    "    $ caveau pki health-check -health-config=checks.json pki\n\n"
    "The exit code reflects the most severe result: 2 informational, 3 warning, 4 critical,\n"
    "5 the server does not support a check, 6 your token lacks permission for a check.",
    usage="[options] MOUNT", arity=None, formats=True,
    flags=(
        Flag("default-disabled", "bool", "Run only the checks that are enabled in -health-config."),
        Flag("health-config", "string", "JSON file with settings of the checks."),
        Flag("list", "bool", "List the checks and their settings without running them."),
        Flag("return-indicator", "string",
             'Lowest result that causes a nonzero exit code: "informational" (also called "default"), "warning" or\n'
             '"critical". With "permission", the exit code is nonzero only if a check could not run (codes 5 and 6).',
             default="default"),
    ),
)  # fmt: skip

"""``operator diagnose`` and ``operator validate-config``: find problems before a server starts."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from ... import __version__
from .. import environment, terminal
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.offline.diagnose import Check

_SKIPPABLE = ("listener", "storage", "autounseal")
_STATUS_LABELS = {"ok": "success", "warn": "warning", "error": "failure", "skipped": "skipped"}
_COLOURS = {"ok": 32, "warn": 33, "error": 31, "skipped": 90}
_CONFIG = Flag("config", "strings", "A configuration file, or a directory of *.hcl and *.json files. May be repeated.")
_EXIT_NO_CONFIG, _EXIT_UNREADABLE_CONFIG = 3, 4
_VALIDATE_CHECK_NAME = "Validate Config"


def diagnose(run: Invocation) -> int:
    """Run the startup checks and print the results.

    Returns 0 if all pass, 1 for errors, 2 for warnings, and 4 if the configuration cannot be parsed.
    """
    from ...server.offline.diagnose import run as checks
    from ..service_environment import service_environment

    skip = run.flags.get_strings("skip")
    if unknown := [name for name in skip if name not in _SKIPPABLE]:
        terminal.warn(f"-skip: {', '.join(unknown)} ignored; use {', '.join(_SKIPPABLE)}")
    with service_environment(_config_paths(run)):
        result = checks(_config_paths(run), skip, thorough=run.flags.get_bool("debug"))
    parsed = next(check for check in result.children if check.name == "Parse Configuration")
    code = {"error": 1, "warn": 2}.get(result.worst, 0)
    _print_results(run, result)
    return _EXIT_UNREADABLE_CONFIG if parsed.status == "error" else code


def validate(run: Invocation) -> int:
    """Check the configuration files without starting a server. Returns 1 if there are errors, and otherwise 0."""
    from ...server.config import ConfigError, check, ineffective_directives, load, unresolved_templates
    from ...server.offline.diagnose import Check
    from ...server.process.parts import find_config_errors
    from ..service_environment import service_environment

    result = Check(_VALIDATE_CHECK_NAME)
    try:
        with service_environment(_config_paths(run)):
            config = check(load(_config_paths(run)), check_addresses=False)
            problems = list(find_config_errors(config))
        for level, text in (*config.notices, *ineffective_directives(config)):
            if level == "warn":
                result.add("Check Directive", "warn", text)
        for problem in problems:
            result.add("Check Parts", "error", problem)
        for missing in unresolved_templates(config):
            result.add("Check Addresses", "warn", missing)
    except ConfigError as error:
        result.status = "error"
        for problem in error.problems:
            result.add("Check Configuration Syntax", "error", problem)
    _print_results(run, result)
    return 1 if result.worst == "error" else 0


def _config_paths(run: Invocation) -> list[str]:
    """Return the configuration paths from ``-config`` or the environment. Raises CommandError if there are none."""
    paths = run.flags.get_strings("config") or [path for path in (environment.lookup("CONFIG_PATH"),) if path]
    if not paths:
        raise CommandError("Must specify a configuration file using -config.", _EXIT_NO_CONFIG)
    return paths


def _print_results(run: Invocation, result: Check) -> None:
    """Print a tree of check results, each with its status and advice."""
    if not run.is_table:
        run.print_data(result.wire())
        return
    run.echo(f"Caveau v{__version__}")
    if result.name != _VALIDATE_CHECK_NAME:
        run.echo("\nResults:")
    colours = terminal.supports_colour(sys.stdout)
    for depth, check in result.walk():
        status, indent = check.worst, "  " * depth
        mark = f"[ {_STATUS_LABELS[status]} ]"
        if colours:
            mark = f"\033[{_COLOURS[status]}m{mark}\033[0m"
        run.echo(f"{indent}{mark} {check.name}" + (f": {check.message}" if check.message else ""))
        if check.advice:
            run.echo(terminal.wrap(check.advice, indent + "  "))


DIAGNOSE = Command(
    "diagnose",
    diagnose,
    "Finds problems that would prevent a server from starting or working well. Checks the configuration, "
    "storage,\nTLS files, addresses and system limits. Run the command as the same user as the "
    "server.\n\n    $ caveau operator diagnose -config=/etc/caveau/caveau.hcl\n\n"
    "If the server is running, its address and storage are in use, so skip those checks:\n\n"
    "    $ caveau operator diagnose -config=/etc/caveau/caveau.hcl -skip=listener -skip=storage\n\n"
    "Exit code 0: no problems; 1: a check failed; 2: there are warnings; 3: no configuration was given;\n"
    "4: the configuration cannot be read.",
    usage="",
    arity=None,
    http=False,
    formats=True,
    flags=(
        _CONFIG,
        Flag(
            "debug",
            "bool",
            "Also list configuration settings that Caveau accepts for compatibility but that have no effect.",
        ),
        Flag("skip", "strings", "Skip checks: listener, storage or autounseal. May be repeated."),
    ),
)

VALIDATE = Command(
    "validate-config", validate,
    "Validates a server configuration and reports its errors. Only the files are checked, not the local "
    "machine, so\n"
    "you can validate the configuration of another host.\n\n"
    "    $ caveau operator validate-config -config=/etc/caveau/caveau.hcl",
    usage="", arity=None, http=False, formats=True, flags=(_CONFIG,),
)  # fmt: skip

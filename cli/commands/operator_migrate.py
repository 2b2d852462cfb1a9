"""``operator migrate``: copy the data from one store to another."""

from __future__ import annotations

import asyncio
import logging
import os

from ...common.errors import CaveauError
from .. import values
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

_log = logging.getLogger(__name__)


def migrate(run: Invocation) -> int:
    """Copy all entries between the two storage backends in ``-config``, or abandon a migration with ``-reset``."""
    from ...common.logs import logs
    from ...common.logs.log_levels import LEVELS
    from ...server.config import ConfigError
    from ...server.mounts.entry_names import ordered
    from ...server.offline import migrate as migration

    if not (path := run.flags.get_string("config")):
        raise CommandError("Must specify exactly one config path using -config", 1)
    if (parallel := run.flags.get_int("max-parallel")) < 1:
        raise CommandError("Argument to flag -max-parallel must be between 1 and 2147483647", 1)
    if (level := run.flags.get_string("log-level").lower() or "info") not in LEVELS:
        raise CommandError(f"Unknown log level: {level}", 1)
    logs.configure(level=level)
    try:
        plan = migration.load(path, os.environ)
        if run.flags.get_bool("reset"):
            asyncio.run(migration.reset(plan))
            return run.echo("Success! Migration lock reset (if it was set).")
        start = run.flags.get_string("start") if run.flags.is_set("start") else None
        counts = asyncio.run(migration.run(plan, start=start, parallel=parallel, on_progress=_log_progress))
    except (CaveauError, ConfigError) as error:
        raise CommandError(f"Error migrating: {error}") from error
    run.echo(
        values.format_table(("In both stores", "Entries"), [(kind, f"{number:,}") for kind, number in ordered(counts)])
    )
    return run.echo("\nSuccess! All of the keys have been migrated.")


def _log_progress(copied: int, last_key: str) -> None:
    """Log the number of entries copied so far and, at debug level, the last storage key."""
    _log.info("%d entries copied", copied)
    _log.debug("the last copied key is %s", last_key)


MIGRATE = Command(
    "migrate",
    migrate,
    "Copies all data from one storage backend to another. The destination must be empty. Stop all "
    "servers that use\n"
    "either backend first. Entries stay encrypted, so the command needs no unseal keys. After the "
    "migration,\nthe unseal keys do not change.\n\n"
    "    $ caveau operator migrate -config=migrate.hcl\n\n"
    "The configuration file defines both backends, with the same settings as in a server "
    'configuration:\n\n    storage_source "sqlite" {\n'
    '      path = "/var/lib/caveau"\n'
    "    }\n"
    '    storage_destination "postgresql" {\n'
    '      connection_url = "postgres://caveau@db/caveau"\n'
    "    }\n\n"
    "After copying, the command compares both backends and prints the number of entries of each kind.\n\n"
    "To resume an interrupted migration, run the same command again.",
    usage="[options]",
    arity=None,
    http=False,
    flags=(
        Flag(
            "config",
            "string",
            "Configuration file that defines the source and destination storage.",
            env="MIGRATE_CONFIG_PATH",
        ),
        Flag("log-level", "string", "Log level: trace, debug, info, warn or error.", "info", env="LOG_LEVEL"),
        Flag("max-parallel", "int", "Maximum number of concurrent reads from the source.", 10),
        Flag("reset", "bool", "Abandon an interrupted migration and empty the destination storage. Nothing is copied."),
        Flag(
            "start",
            "string",
            "Storage key at which to start copying. Entries whose keys sort before this value are skipped.",
        ),
    ),
)

"""``export``: write a server's state as declarative configuration files."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

from .. import terminal
from ..command import ONE, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.maintenance.apply.exporter import Files


def export(run: Invocation) -> int:
    """Export the server's configuration, and optionally its KV secrets, to a new or empty directory."""
    from ...framework.host.paths import exists, is_directory
    from ...server.maintenance.apply import sops
    from ...server.maintenance.apply.api import ApiError
    from ...server.maintenance.apply.entry import ConfigFilesError
    from ...server.maintenance.apply.exporter import write_files
    from ...server.maintenance.apply.references import escape_references

    directory = Path(run.args[0])
    if exists(directory) and not (is_directory(directory) and not any(directory.iterdir())):
        raise CommandError(
            f"{directory} already exists and is not an empty directory: export to a new directory, and compare the two",
            1,
        )
    encrypt = run.flags.get_bool("sops")
    secrets: Files = {}
    try:
        files, secrets = asyncio.run(_fetch_files(run, secrets=encrypt or run.flags.get_bool("secrets")))
        write_files(directory, files, 0o644)
        if encrypt:
            write_files(directory, secrets, 0o600, sops.encrypt_file)
        else:
            write_files(directory, escape_references(secrets), 0o600)
    except (ConfigFilesError, ApiError) as error:
        raise CommandError(str(error), 1) from None
    count = sum(map(len, [*files.values(), *secrets.values()]))
    return run.echo(f"Success! Exported {count} objects to {len(files) + len(secrets)} files in {directory}")


async def _fetch_files(run: Invocation, *, secrets: bool) -> tuple[Files, Files]:
    """Fetch the contents of the configuration files and of the secret files (empty unless ``secrets`` is set)."""
    from ...server.maintenance.apply.exporter import Exporter
    from ..http_api import HttpApi

    api = HttpApi(run.client)
    try:
        exporter = Exporter(api, in_namespace=api.namespace not in ("", "root/"))
        files = await exporter.files()
        for warning in exporter.warnings:
            terminal.warn(warning)
        return files, await exporter.secrets() if secrets else {}
    finally:
        api.close()


EXPORT = Command(
    "export",
    export,
    "Exports the server's configuration to a new directory, as declarative configuration for 'caveau "
    "apply'. KV\n"
    "secrets are included only with -secrets or -sops. Passwords and keys that the API does not return "
    "cannot be\n"
    "exported.\n\n    $ caveau export home",
    summary="Export a server's configuration as declarative configuration files",
    usage="[options] DIR",
    arity=ONE,
    flags=(
        Flag("secrets", "bool", "Also export KV secrets, to files that only you can read."),
        Flag(
            "sops",
            "bool",
            "Also export KV secrets, encrypted with SOPS. The SOPS encryption keys are taken from .sops.yaml "
            "or from the SOPS environment variables.",
        ),
    ),
)

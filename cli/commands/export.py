"""``export``: write a server's state as declarative configuration files."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from .. import terminal
from ..command import ONE, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.apply.exporter import FilePart


def export(run: Invocation) -> int:
    """Export the server's configuration, and optionally its KV secrets, to a new or empty directory."""
    import shutil

    from ...common.host.paths import exists, is_directory
    from ...server.apply import sops
    from ...server.apply.api import ApiError
    from ...server.apply.entry import ConfigFilesError
    from ...server.apply.exporter import Exporter, write_files
    from ...server.apply.references import escape_references
    from ..http.async_api import HttpApi

    directory = Path(run.args[0])
    if exists(directory) and not (is_directory(directory) and not any(directory.iterdir())):
        raise CommandError(
            f"{directory} already exists and is not an empty directory: export to a new directory, and compare the two",
            1,
        )
    encrypt = run.flags.get_bool("sops")
    secret_count = file_count = 0

    def secrets() -> Iterator[FilePart]:
        nonlocal secret_count
        parts = exporter.secrets()
        while (part := runner.get_loop().run_until_complete(anext(parts, None))) is not None:
            secret_count += len(part[1])
            yield part[0], part[1] if encrypt else escape_references(part[1])

    try:
        with asyncio.Runner() as runner, closing(HttpApi(run.client)) as api:
            exporter = Exporter(api, in_namespace=api.namespace not in ("", "root/"))
            files = runner.run(exporter.files())
            if encrypt or run.flags.get_bool("secrets"):
                file_count = write_files(directory, secrets(), 0o600, sops.encrypt_file if encrypt else None)
        file_count += write_files(directory, files.items(), 0o644)
        for warning in dict.fromkeys(exporter.warnings):
            terminal.warn(warning)
    except (ConfigFilesError, ApiError) as error:
        raise CommandError(str(error), 1) from None
    finally:
        if not file_count:  # some of the secrets could be mistaken for all of them
            shutil.rmtree(directory / "secrets", ignore_errors=True)
    count = secret_count + sum(map(len, files.values()))
    return run.echo(f"Success! Exported {count} objects to {file_count} files in {directory}")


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

"""``caveau setup -new-config``: writes a configuration file for existing data, whose own is lost or damaged."""

import asyncio
import time

from ..cli import terminal
from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from ..common.errors import CaveauError, StoreInUse
from ..common.host.files import replace_durably
from ..common.host.paths import exists
from ..storage import unfinished_restore
from . import address_change, configuration, damaged_data, installation, notifications, plan, startup
from .endpoint import Endpoint
from .service import Service, SystemdService, select_service
from .site import Site
from .snapshot import SavedAddress, decrypted_data, make_seal, read_address

_OTHER_TASKS = ("backup-disk", "lockdown", "new-ca", "new-password", "notify", "restore")


def write(run: Invocation, site: Site) -> int:
    """Show the plan and, once it is confirmed, write the file and start the server. Raises CommandError and OSError."""
    runner = select_service(site)
    _check_preconditions(run, site, runner)
    print(terminal.wrap(
        f"This stops the server, writes a new {site.config_file} for the data in {site.data}, and starts the server at "
        "the address that is stored in that data, unless a flag changes it. The data stays as it is. Your own edits of "
        "the configuration, such as audit devices or restrictions of the listener, NO LONGER APPLY until you repeat "
        "them."
    ), flush=True)  # fmt: skip
    if run.flags.get_bool("dry-run") or not plan.confirm(run):
        return 0
    kept = site.config_file.with_name(time.strftime(f"{site.config_file.name}.replaced-%Y%m%dT%H%M%SZ", time.gmtime()))
    if exists(site.config_file):
        replace_durably(site.config_file, kept)
    was_running = False
    try:
        asyncio.run(_check_key(site))
        was_running = damaged_data.stop(runner)
        saved = asyncio.run(_read_address(site))
        endpoint, change = address_change.plan_new_listener(run, site, saved, Endpoint(site.address, site.port))
        if site.system:
            installation.install()
        startup.write_endpoint(site, endpoint)
    except BaseException:
        if exists(kept):
            replace_durably(kept, site.config_file)
        if was_running:
            terminal.error("\nThe configuration is unchanged, and the server is stopped.")
        raise
    if exists(kept):
        print(f"\nThe previous configuration was moved to {kept}")
    if exists(site.notify_urls):
        notifications.store(site, notifications.Urls("", ""))
    configuration.write_missing_files(site, endpoint)
    startup.start(run, site, change=change, restart=True)
    return 0


def _check_preconditions(run: Invocation, site: Site, runner: Service) -> None:
    for flag in _OTHER_TASKS:
        if run.flags.get_string(flag) or run.flags.get_bool(flag):
            raise CommandError(f"Run the setup with -new-config first, and then with -{flag}", 1)
    if unfinished_restore.is_unfinished(site.data) or not unfinished_restore.has_data(site.data):
        raise CommandError(
            f"-new-config needs the data of a server, and there is none in {site.data}: use sudo if you did so for "
            "the setup, or restore a snapshot with -restore=FILE",
            1,
        )
    if peers := damaged_data.stored_peers(site):
        raise CommandError(
            f"-new-config is only for a single server, and this one is in a cluster with {', '.join(peers)}: adapt a "
            "copy of another node's configuration instead",
            1,
        )
    if not exists(site.unseal_key):
        raise CommandError(f"{site.unseal_key} is missing: save your copy of the unseal key in that file first", 1)
    if site.system:
        installation.check()
    if isinstance(runner, SystemdService):
        runner.check_unit_is_free()


async def _check_key(site: Site) -> None:
    """Raise CommandError unless the key file fits. A server that is still running may have the only good key."""
    from ..server.config import ConfigError
    from ..storage.encryption.seal_keys import STORED_ROOT
    from ..storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy

    try:
        seal = make_seal(site, "")
        if (copy := UnsealCopy.load(site.data / UNSEAL_COPY)) and STORED_ROOT in copy.rows:
            await seal.unwrap(copy.rows[STORED_ROOT])
    except (CaveauError, ConfigError) as error:
        raise CommandError(
            f"The data cannot be decrypted with {site.unseal_key}: {error}\nNothing was changed. If you have changed "
            "the seal of this server, correct its configuration by hand.",
            1,
        ) from None


async def _read_address(site: Site) -> SavedAddress | None:
    try:
        async with decrypted_data(site) as view:
            return await read_address(view, site.port)
    except StoreInUse:
        raise CommandError("The server is running without systemd: stop it, and run this command again", 1) from None
    except CaveauError as error:
        raise CommandError(f"{site.data} cannot be read: {error}", 1) from None

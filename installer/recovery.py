"""Restores the access of the administrator, who may have lost both the password and the authenticator."""

import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from ..cli import terminal
from ..common.text import printable
from . import configuration
from .first_login import MfaReset
from .private_server import PrivateServer
from .site import Site

_REQUEST = """\
initialize "recovery" {
  request "once" {
    operation = "%s"
    path      = "%s"
    data      = { %s }
  }
}
"""


def rerun_initialize_request(request: str, server: PrivateServer) -> None:
    """Restart the server, and let it run one request of the configuration's ``initialize "setup"`` block again."""
    server.restart(f"-initialize-again=setup/{request}")


def _run_request(site: Site, server: PrivateServer, operation: str, path: str, **data: object) -> None:
    """Restart the server, and let it run one request with root permissions. This also lifts all lockouts.

    The request is in a separate file, because the configuration of an existing server is never changed.
    """
    file = site.config / "recovery.hcl"
    fields = ", ".join(f"{name} = {json.dumps(value)}" for name, value in data.items())
    configuration.write_secret(site, file, _REQUEST % (operation, path, fields))
    try:
        server.restart(f"-config={file}", "-initialize-again=recovery/once")
    finally:
        file.unlink()


@contextmanager
def root_access(site: Site, server: PrivateServer) -> Iterator[None]:
    """Use a root token while the block runs. Creating it depends on no user or entity."""
    token = secrets.token_hex(24)
    _run_request(
        site, server, "update", "auth/token/create-orphan",
        id=token, policies=["root"], explicit_max_ttl="15m", display_name="setup",
    )  # fmt: skip
    with server.admin.use_token(token):
        yield


def restore_login(site: Site, server: PrivateServer, password: str) -> MfaReset:
    """Set and try the administrator's password, and remove their second factors. Raises APIError.

    If their entity or its groups are damaged, they get a new entity. The old one is left for a later repair.
    """
    server.admin.enable_userpass()
    if alias_key := server.admin.link_to_damaged_entity():
        _run_request(site, server, "delete", f"sys/raw/{alias_key}")
        server.admin.revoke_logins()  # they would work again after a repair of the old entity
        print(
            "\nThe entity of admin is damaged, so the user gets a new one. After a repair, disable the old entity, "
            "because its refresh tokens and its logins with other auth methods then work again."
        )
    server.admin.set_password(password)
    reset = server.admin.reset_mfa()
    server.admin.check_login(password)
    return reset


def root_token_if_needed(server: PrivateServer, reset: MfaReset) -> str:
    return server.admin.create_root_token() if reset.still_needed else ""


def describe(reset: MfaReset) -> str:
    """Return the paragraphs that say what the administrator must still do after ``restore_login``."""
    way_in = (
        "The password alone does not log admin in. Set VAULT_TOKEN to the root token, which is valid for an hour "
        f"(-new-password creates another), and take these steps for the user {printable(reset.entity_name)}:"
    )
    webhooks = "These webhooks of admin are disabled. Write those that you know with take_over=true enabled=true:"
    sections = {
        way_in: reset.still_needed,
        "These other logins of admin stay valid. Remove those that you do not know:": reset.other_logins,
        "The password works only from these addresses, because admin has token_bound_cidrs:": reset.bound_cidrs,
        webhooks: reset.disabled_webhooks,
    }
    return "".join(
        f"\n{terminal.wrap(heading)}\n" + "".join(f"  - {printable(line)}\n" for line in lines)
        for heading, lines in sections.items()
        if lines
    )

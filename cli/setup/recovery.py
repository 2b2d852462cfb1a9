"""Restores the access of the administrator, who may have lost both the password and the authenticator."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from . import configuration
from .first_login import Server
from .service import ByHand, Service
from .site import Site

_ROOT_TOKEN_REQUEST = """\
initialize "recovery" {
  request "token" {
    operation = "update"
    path      = "auth/token/create-orphan"
    data      = { id = "%s", policies = ["root"], explicit_max_ttl = "15m", display_name = "setup" }
  }
}
"""


def repeat(request: str, site: Site, here: Server, server: Service, *arguments: str) -> None:
    """Restart the server so that it executes a request of its configuration once more."""
    server.stop()
    once = ByHand(site, f"-initialize-again=setup/{request}", *arguments)
    once.start(again=False)
    try:
        here.wait(once)
    finally:
        once.stop()
    server.start(again=False)
    here.wait(server)


@contextmanager
def password_reset(site: Site, here: Server, server: Service) -> Iterator[None]:
    """Set the password in ``site.password``, and give ``here`` a root token for the duration of the block.

    The administrator's own login may need a second factor, so it cannot be used to remove that. The request for the
    token is in a separate file, because the configuration of an existing server is never changed.
    """
    token, file = secrets.token_hex(24), site.config / "recovery.hcl"
    configuration.write_secret(site, file, _ROOT_TOKEN_REQUEST % token)
    try:
        repeat("admin", site, here, server, f"-config={file}", "-initialize-again=recovery/token")
    finally:
        file.unlink()
    with here.using(token):
        yield

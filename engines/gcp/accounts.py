"""The settings and stored form that rolesets and static accounts share."""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated

from ...clouds.gcp.api import account_path
from ...clouds.gcp.config import parse_key
from ...common.records import record_class
from ...framework import Field, Params
from ...framework.settings import Settings
from .bindings import BINDINGS, parse_bindings

TOKEN, KEY = "access_token", "service_account_key"


class Name(Params):
    name: Annotated[str, Field("Name of the roleset or account.")]


Scopes = Annotated[tuple[str, ...], Field("OAuth scopes of access tokens.")]


class AccountParams(Name):
    """The parameters that rolesets and static accounts have in common."""

    secret_type: Annotated[str, Field("Type of secret to generate.", choices=(TOKEN, KEY))] = TOKEN
    bindings: Annotated[str, Field("IAM roles by resource, in HCL or JSON, optionally base64-encoded.", BINDINGS)] = ""
    token_scopes: Scopes = ()


@record_class(frozen=True, slots=True)
class Account(Settings):
    """A stored roleset or static account.

    ``id`` is the service account's unique ID, which differs from that of a later account with the same name. ``text``
    is the source of the bindings. ``granted`` has the roles that were granted for the bindings and are removed with
    them. ``keys`` has JSON keys for access tokens, newest first; older ones are used until Google accepts the newest.
    ``renewed`` is when that key was created, in seconds since the epoch.
    """

    id: str = ""
    email: str = ""
    project: str = ""
    secret_type: str = TOKEN
    token_scopes: tuple[str, ...] = ()
    text: str = ""
    bindings: Mapping[str, list[str]] = field(default_factory=dict)
    granted: Mapping[str, list[str]] = field(default_factory=dict)
    keys: tuple[str, ...] = field(default=(), repr=False)
    renewed: float = 0.0

    @property
    def path(self) -> str:
        return account_path(self.email, self.project)

    @property
    def key_ids(self) -> list[str]:
        return [parse_key(key)["private_key_id"] for key in self.keys]


def apply_params(account: Account, p: AccountParams) -> Account:
    """Return the account with the request's bindings and scopes. Raises InvalidRequest if the bindings are invalid."""
    if p.token_scopes and account.secret_type == TOKEN:
        account = replace(account, token_scopes=tuple(p.token_scopes))
    if "bindings" not in p.given:
        return account
    requested = parse_bindings(p.bindings)
    if {name: {*roles} for name, roles in requested.items()} == {
        name: {*roles} for name, roles in account.bindings.items()
    }:
        return account  # the same bindings, formatted differently
    return replace(account, text=p.bindings, bindings=requested)


def account_warnings(account: Account, p: AccountParams) -> list[str]:
    """Return a warning if the request sets ``token_scopes`` for an account that does not issue access tokens."""
    if p.token_scopes and account.secret_type != TOKEN:
        return [f"token_scopes have no effect, since the secret_type is {account.secret_type}"]
    return []

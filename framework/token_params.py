"""The settings that every auth method has, ``token_*`` and ``alias_metadata``. They define the tokens that its logins
create, and their aliases.

An auth method stores them as `TokenSettings`. The parameters

    class UserParams(TokenParams, old=("policies", "ttl")):
        username: Annotated[str, Field("Name of the user.")]

accept ``token_policies`` and, from older clients, ``policies``:

    settings = old_settings.changed(p, req.data)     # a write changes only the settings in the request
    shown = settings.wire()                          # a read
    return settings.auth(req.remote_address, ...)    # a login
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Annotated, Any, ClassVar, Self, override

from ..common.errors import InvalidRequest
from ..common.formats.cidr import address_in, check_cidrs, format_cidrs
from ..common.records import record_class
from .messages import NOTHING, Auth
from .params import Field, Params
from .stored_record import from_stored, later_field, tuples
from .vault_types import empty_item_problem, no_problem
from .wire import COMMA_STRINGS, LIMITS, PAIRS, SECONDS

_MAX_METADATA_LENGTH = 64 << 10  # every request of the entity reads it
_TYPES = ("default", "service", "batch")


def _parse_policies(raw: Any) -> Any:
    """Skip ``null`` like an empty name. Vault accepts both, and neither names a policy."""
    return COMMA_STRINGS.parse([item for item in raw if item is not None] if isinstance(raw, list) else raw)


_POLICIES = replace(COMMA_STRINGS, parse=_parse_policies)


@record_class(frozen=True, slots=True)
class TokenSettings:
    """The settings as stored. Lifetimes are in seconds."""

    token_bound_cidrs: Annotated[
        tuple[str, ...],
        Field(
            "Addresses from which logins are allowed and the tokens can be used.",
            LIMITS,
            vault_check=empty_item_problem,
        ),
    ] = ()
    token_explicit_max_ttl: Annotated[
        int,
        Field(
            "Hard limit on the lifetime of tokens, including renewals. Later configuration changes do not extend it.",
            SECONDS,
        ),
    ] = 0
    token_max_ttl: Annotated[int, Field("Maximum TTL of tokens, including renewals.", SECONDS)] = 0
    token_no_default_policy: Annotated[bool, Field("Do not add the default policy.")] = False
    token_num_uses: Annotated[
        int,
        Field(
            "Maximum number of times a token can be used. 0 means unlimited. Tokens with a limit are always service "
            "tokens."
        ),
    ] = 0
    token_period: Annotated[int, Field("Make tokens periodic: each renewal extends them by this time.", SECONDS)] = 0
    token_policies: Annotated[tuple[str, ...], Field("Policies of the tokens.", _POLICIES, names_policy="acl")] = ()
    token_strictly_bind_ip: Annotated[
        bool, Field("Allow a token to be used only from the address of its login.", vault_check=no_problem)
    ] = False
    token_ttl: Annotated[int, Field("Initial TTL of tokens.", SECONDS)] = 0
    token_type: Annotated[
        str,
        Field(
            "Type of the tokens: service, batch, or default for the type that the mount is tuned to.",
            form_choices=("default", "service", "batch"),
        ),
    ] = "default"
    old_names: tuple[str, ...] = ()  # settings that were given without their prefix
    alias_metadata: Annotated[Mapping[str, str], Field(
        "Custom metadata for the entity aliases that logins create. Templated policies can use it. Later changes "
        "do not affect existing aliases.", PAIRS,
    )] = later_field(NOTHING)  # fmt: skip

    @classmethod
    def load(cls, stored: Mapping[str, Any]) -> Self:
        """Create the settings from the decoded JSON of ``to_stored(settings)``."""
        return from_stored(cls, tuples(stored))

    def changed(self, p: TokenParams, data: Mapping[str, Any]) -> Self:
        """Return the settings with the changes in a request. ``data`` is its body, which shows the names that were
        used. Raises InvalidRequest."""
        changes: dict[str, Any] = {name: getattr(p, name) for name in TokenParams.specs.keys() & p.given}
        if changes.get("token_type") == "":  # as hvac sends it
            changes["token_type"] = "default"
        old = set(self.old_names)
        for name, full in ((name, f"token_{name}") for name in p.old_names):
            if full in data and name not in data:
                old.discard(name)
            elif name in data and full in p.specs:
                old.add(name)
                if name == "policies" and full not in data:
                    changes[full] = tuple(sorted({policy.lower() for policy in changes[full]}))
        new = replace(self, **changes, old_names=tuple(sorted(old)))
        new._check()
        return new

    def _check(self) -> None:
        """Raise InvalidRequest if a token setting is out of range or conflicts with another."""
        check_cidrs(self.token_bound_cidrs)
        if self.token_strictly_bind_ip and self.token_bound_cidrs:
            raise InvalidRequest("'token_strictly_bind_ip' conflicts with 'token_bound_cidrs'; set only one")
        if self.token_type not in _TYPES:
            raise InvalidRequest(f"invalid 'token_type' value \"{self.token_type[:64]}\"")
        if self.token_type == "batch":
            for value, description in ((self.token_period, "periodic tokens"),
                                (self.token_num_uses, "tokens with limited use count")):  # fmt: skip
                if value:
                    raise InvalidRequest(
                        f"'token_type' cannot be 'batch' or 'default_batch' when set to generate {description}"
                    )
        if self.token_max_ttl and self.token_ttl > self.token_max_ttl:
            raise InvalidRequest("'token_ttl' cannot be greater than 'token_max_ttl'")
        if self.token_num_uses < 0:
            raise InvalidRequest("'token_num_uses' cannot be negative")
        if sum(len(name) + len(value) for name, value in self.alias_metadata.items()) > _MAX_METADATA_LENGTH:
            raise InvalidRequest(f"'alias_metadata' has more than {_MAX_METADATA_LENGTH} characters")

    def wire(self) -> dict[str, Any]:
        """Return the token settings as response data, including the deprecated field names that have a value."""
        data: dict[str, Any] = {name: getattr(self, name) for name in TokenParams.specs}
        data["token_bound_cidrs"] = format_cidrs(self.token_bound_cidrs)
        for name in self.old_names:
            if value := data[f"token_{name}"]:
                data[name] = value
        return data

    def allows(self, address: str) -> bool:
        """Return whether ``token_bound_cidrs`` allows a login from ``address``."""
        return not self.token_bound_cidrs or address_in(address, self.token_bound_cidrs)

    def auth(
        self,
        address: str,
        *,
        display_name: str = "",
        meta: Mapping[str, str] = NOTHING,
        alias_name: str = "",
        alias_meta: Mapping[str, str] = NOTHING,
        internal: Mapping[str, Any] = NOTHING,
    ) -> Auth:
        """Build the result of a login from ``address`` with these token settings."""
        return Auth(
            list(self.token_policies),
            display_name=display_name,
            meta=meta,
            ttl=self.token_ttl,
            max_ttl=self.token_max_ttl,
            explicit_max_ttl=self.token_explicit_max_ttl,
            period=self.token_period,
            num_uses=self.token_num_uses,
            bound_cidrs=[address] if self.token_strictly_bind_ip else list(self.token_bound_cidrs),
            token_type=self.token_type,
            no_default_policy=self.token_no_default_policy,
            alias_name=alias_name,
            alias_meta=alias_meta,
            new_alias_custom=self.alias_metadata,
            internal=internal,
        )

    def renewed(self, auth: Auth, more: Iterable[str] = (), *, whatever_policies: bool = False) -> Auth:
        """Return a login result with the current TTLs, for a renewal.

        ``more`` lists policies that the login adds to ``token_policies``. Raises InvalidRequest if the policies have
        changed since the login, unless ``whatever_policies`` is set.
        """
        expected = {name.lower().strip() for name in (*self.token_policies, *more)} - {"default"}
        if not whatever_policies and expected != set(auth.policies) - {"default"}:
            raise InvalidRequest("policies have changed, not renewing")
        return replace(
            auth, ttl=self.token_ttl, max_ttl=self.token_max_ttl, period=self.token_period,
            explicit_max_ttl=self.token_explicit_max_ttl,
        )  # fmt: skip


class TokenParams(Params, fields_of=TokenSettings):
    """Base class for parameters with the ``token_*`` settings. ``old``: settings that are also accepted under their
    older names without the prefix."""

    old_names: ClassVar[tuple[str, ...]] = ()

    @override
    def __init_subclass__(cls, *, old: tuple[str, ...] = (), fields_of: Any = None) -> None:
        super().__init_subclass__(fields_of=fields_of)
        cls.old_names = old or cls.old_names
        for name in cls.old_names:
            spec = cls.specs[f"token_{name}"]
            cls.specs[spec.name] = replace(spec, field=replace(spec.field, aliases=(name, *spec.field.aliases)))
        cls._index()

"""The LDAP connection settings and the user and group searches (``config``)."""

import asyncio
import re
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, NoParams, Request, Response, read, update
from ...framework.clients.ldap import settings as shared
from ...framework.clients.ldap.settings import DirectorySettings, split_urls
from ...framework.clients.ldap.trial import CONNECTION_FIELDS, Search, directory_trial
from ...framework.storage import View
from ...framework.stored_record import later_field
from ...framework.token_params import TokenParams
from ...framework.toolkit.schedules import (
    Expression,
    Period,
    Schedule,
    ScheduleParams,
    Window,
    normalize_schedule_changes,
)
from ...framework.toolkit.stored_config import KEY, StoredConfig, changed_address_warnings
from ..roles import StoredRole

USER_FILTER = "({{.UserAttr}}={{.Username}})"
_GROUP_FILTER = "(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))"
_SEARCH_FIELDS = ("binddn", "bindpass", "userdn", "userattr", "userfilter", "upndomain", "groupdn")
_VARIABLE = re.compile(r"\{\{-? *\.(\w+) *-?\}\}")
_USERNAME_COMPARISON = re.compile(r"\s*\(*\s*[\w.;-]+\s*=\s*\0\s*\)*\s*")  # with NUL in place of the username
_DEREFERENCING = ("never", "finding", "searching", "always")
_SCHEMAS = ("openldap", "ad")
_REPLICATION_SECONDS = 86400.0  # How long a replica may still accept only the previous password.
ROTATION_TASK_ID = "bindpass"


@record_class(frozen=True, slots=True)
class Config(StoredRole, DirectorySettings):
    """The stored configuration."""

    never_empty = ("userattr", "userfilter", "groupattr")
    url: shared.Url = shared.DEFAULT_URL
    userdn: Annotated[str, Field("Base DN under which to search for users.")] = ""
    userattr: Annotated[str, Field("Attribute that contains the username.")] = "cn"
    userfilter: Annotated[str, Field("Filter that users must match; can contain {{.UserAttr}} and {{.Username}}.")] = (
        USER_FILTER
    )
    groupdn: Annotated[str, Field("Base DN under which to search for groups.")] = ""
    groupfilter: Annotated[
        str, Field("Filter that finds the groups of a user; can contain {{.Username}} and {{.UserDN}}.")
    ] = _GROUP_FILTER
    groupattr: Annotated[
        str, Field("Attribute of the groupfilter results that contains the name or DN of a group.")
    ] = "cn"
    binddn: Annotated[
        str,
        Field(
            "DN of the account that searches for users and groups. Without it, users bind as USERATTR=USERNAME,USERDN."
        ),
    ] = ""
    bindpass: shared.BindPassword = field(default="", repr=False)
    discoverdn: Annotated[bool, Field("Search for users anonymously, if there is no binddn.")] = False
    deny_null_bind: Annotated[
        bool, Field("Accepted for older clients and ignored. An empty password is always rejected.", deprecated=True)
    ] = True
    upndomain: Annotated[str, Field("Log in to Active Directory as USERNAME@UPNDOMAIN.")] = ""
    enable_samaccountname_login: Annotated[
        bool, Field("With upndomain, let users also log in by their sAMAccountName.")
    ] = False
    starttls: shared.StartTls = False
    insecure_tls: shared.InsecureTls = False
    tls_min_version: shared.LowestTls = "tls12"
    tls_max_version: shared.HighestTls = "tls12"
    certificate: shared.Certificate = ""
    client_tls_cert: shared.ClientCertificate = ""
    client_tls_key: shared.ClientKey = field(default="", repr=False)
    anonymous_group_search: Annotated[bool, Field("Search for groups anonymously.")] = False
    case_sensitive_names: Annotated[bool, Field("If true, names in users/ and groups/ are case-sensitive.")] = False
    use_token_groups: Annotated[
        bool, Field("If true, read groups, including nested ones, from the Active Directory tokenGroups attribute.")
    ] = False
    request_timeout: shared.RequestTimeout = shared.REQUEST_SECONDS
    connection_timeout: shared.ConnectionTimeout = shared.CONNECTION_SECONDS
    username_as_alias: Annotated[
        bool, Field("Identify users by the name with which they log in, instead of their userattr attribute.")
    ] = False
    dereference_aliases: Annotated[str, Field("When to dereference aliases in searches.", choices=_DEREFERENCING)] = (
        "never"
    )
    max_page_size: Annotated[
        int,
        Field(
            "Page size of search results. With 0 or -1 (which Terraform sends), paging is used only if the directory "
            "limits the number of results."
        ),
    ] = 0
    schema: Annotated[
        str, Field("Directory schema for rotating bindpass: openldap, or ad for Active Directory.", choices=_SCHEMAS)
    ] = "openldap"
    password_policy: Annotated[
        str, Field("Password policy to use when rotating bindpass.", names_policy="password")
    ] = later_field("")
    rotation_url: Annotated[str, Field("URL of the server on which to rotate bindpass, if url is read-only.")] = ""
    rotation_period: Period = 0
    rotation_schedule: Expression = ""
    rotation_window: Window = 0
    disable_automated_rotation: Annotated[bool, Field("If true, pause the automatic rotation of bindpass.")] = False
    due: float = 0.0  # Unix time of the next bindpass rotation, or 0 if none is scheduled.
    next_bindpass: str = field(default="", repr=False)  # Set during a rotation, and after an interrupted one.
    previous_bindpass: str = field(default="", repr=False)
    rotated: float = 0.0  # When previous_bindpass was replaced.

    @property
    def schedule(self) -> Schedule:
        return Schedule(self.rotation_period, self.rotation_schedule, self.rotation_window)

    @property
    def for_rotation(self) -> Config:
        """The configuration for connecting to the server on which ``bindpass`` is rotated."""
        return replace(self, url=self.rotation_url or self.url, next_bindpass="")

    def scheduled(self, old: Config, now: float) -> Config:
        """Return this configuration with its next rotation time, keeping that of ``old`` if the schedule is
        unchanged.
        """
        if self.disable_automated_rotation or not (self.rotation_period or self.rotation_schedule):
            return replace(self, due=0.0)
        if old.due and self.schedule == old.schedule:
            return self
        return replace(self, due=self.schedule.next_rotation(now))

    def effective_at(self, now: float) -> Config:
        """Return the configuration in effect at ``now``: ``previous_bindpass`` is dropped once replication must be
        over.
        """
        if self.previous_bindpass and now >= self.rotated + _REPLICATION_SECONDS:
            return replace(self, previous_bindpass="")
        return self

    @property
    @override
    def all_urls(self) -> list[str]:
        return [*self.urls, *split_urls(self.rotation_url)]

    @property
    def search_filter(self) -> str:
        return self.userfilter or USER_FILTER

    @property
    def uses_user_search(self) -> bool:
        """Whether users are located by a search before binding, rather than bound directly."""
        return bool(self.discoverdn or (self.binddn and self.bindpass))

    @property
    def filter_excludes_users(self) -> bool:
        """Whether ``userfilter`` does more than look up the username, which is all that Terraform's default does."""
        rendered = _VARIABLE.sub(lambda match: "\0" if match[1] == "Username" else match[1], self.search_filter)
        return not _USERNAME_COMPARISON.fullmatch(rendered)

    @property
    def searches(self) -> list[Search]:
        """The searches of a login, for any user."""
        attribute = "userPrincipalName" if self.upndomain else self.userattr
        any_user = render_filter(self.search_filter, {"UserAttr": attribute, "Username": "*"})
        return [Search("userdn", self.userdn, any_user), *([Search("groupdn", self.groupdn)] if self.groupdn else [])]

    @override
    def wire(self) -> dict[str, Any]:
        """Return the configuration as API response data, without the client TLS certificate and with ``userattr`` in
        lowercase.
        """
        data = StoredRole.wire(self)
        del data["client_tls_cert"]
        # Lowercase as in Vault; otherwise Terraform shows a permanent diff.
        return data | {"userattr": self.userattr.lower()}

    def stored_name(self, name: str) -> str:
        """Return the name under which ``users/`` or ``groups/`` stores a user or group."""
        return name if self.case_sensitive_names else name.lower()

    def warnings(self) -> list[str]:
        """Return warnings about ``userfilter``."""
        warnings = []
        if "userattr" not in (name.lower() for name in _VARIABLE.findall(self.search_filter)):
            warnings.append(
                "userfilter does not contain {{.UserAttr}}: different users could get the same entity alias"
            )
        if self.upndomain and not (self.userdn or self.uses_user_search) and self.filter_excludes_users:
            warnings.append("userfilter cannot be checked without userdn, so every login is denied")
        return warnings

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid."""
        self.check_directory()
        check_filter("userfilter", self.search_filter, ("UserAttr", "Username"))
        if self.groupfilter:
            check_filter("groupfilter", self.groupfilter, ("Username", "UserDN"))
        self.schedule.check()
        if (self.rotation_period or self.rotation_schedule) and not (self.binddn and self.bindpass):
            raise InvalidRequest("there is no password to rotate: set binddn and bindpass first")


class ConfigParams(TokenParams, fields_of=Config):
    pass


def render_filter(template: str, values: Mapping[str, str]) -> str:
    """Replace the variables in a filter by ``values``, which must already be escaped."""
    return _VARIABLE.sub(lambda match: values[match[1]], template)


def check_filter(setting: str, template: str, variables: Sequence[str]) -> None:
    """Raise InvalidRequest unless ``template`` is a filter with no variables other than ``variables``."""
    from ldap3.core.exceptions import LDAPException, LDAPInvalidFilterError
    from ldap3.operation.search import parse_filter

    try:
        text = render_filter(template, dict.fromkeys(variables, "x"))
    except KeyError:
        text = "{{"
    if "{{" in text:
        names = " and ".join(f"{{{{.{name}}}}}" for name in variables)
        raise InvalidRequest(f"invalid {setting}: it can contain {names}, and no other template actions")
    try:
        parse_filter(text, None, False, True, None, False)  # type: ignore[no-untyped-call]
    except LDAPInvalidFilterError, LDAPException:
        raise InvalidRequest(f"invalid {setting}: not a filter such as (uid={{{{.Username}}}})") from None


class ConfigRoutes(StoredConfig[Config]):
    """Configuration endpoints."""

    record = Config

    def store_config(self, storage: View, old: Config, new: Config) -> None:
        """Store the configuration, and reschedule the rotation of ``bindpass`` if its time has changed."""
        if new.due != old.due:
            if old.due:
                self.system.unschedule(storage, old.due, ROTATION_TASK_ID)
            if new.due:
                self.system.schedule(storage, new.due, ROTATION_TASK_ID)
        storage.put(KEY, new.dump())

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> Response:
        """Read the LDAP configuration, without passwords and private keys."""
        config = await self.config(req.storage) or Config()
        return Response(data=config.wire(), warnings=config.warnings())

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the LDAP connection and searches. Settings that are omitted keep their values."""
        old = await self.config(req.storage) or Config()
        schedule = normalize_schedule_changes(
            {name: getattr(p, name) for name in p.given & ScheduleParams.specs.keys()}
        )
        # Runs in a thread because validation reads certificate files.
        config = await asyncio.to_thread(replace(old, **schedule).changed, p, req.data)
        warnings = config.warnings()
        if old.bindpass and not config.has_only_recipients_of(old):
            warnings += changed_address_warnings(p, "url or rotation_url", "bindpass")
        if "bindpass" in p.given:
            config = replace(config, next_bindpass="", previous_bindpass="")
        self.store_config(req.storage, old, config.scheduled(old, self.clock.time()))
        is_new = any(getattr(config, name) != getattr(old, name) for name in _SEARCH_FIELDS)
        if is_new or p.given & CONNECTION_FIELDS:
            may_bind = is_new and ("bindpass" in p.given or config.has_only_recipients_of(old))
            password = config.bindpass if may_bind and not config.next_bindpass else ""
            req.try_setting(directory_trial(config, config.binddn, password, config.searches))
        return Response(warnings=warnings) if warnings else None

"""The LDAP client. All functions block, so call them in a thread.

``Directory`` escapes user input in filters and DNs.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import ldap3
from ldap3.core.exceptions import LDAPInvalidDnError
from ldap3.utils.conv import escape_bytes, escape_filter_chars
from ldap3.utils.dn import escape_rdn, parse_dn

from ...common.records import record_class
from ...framework.clients.ldap.connection import (
    INCONCLUSIVE_BIND_CODES,
    MATCH_ALL_FILTER,
    Busy,
    DirectoryConnection,
    DirectoryError,
    Rejected,
)
from .config import USER_FILTER, Config, render_filter

_DEREFERENCING = {
    "never": ldap3.DEREF_NEVER, "finding": ldap3.DEREF_BASE, "searching": ldap3.DEREF_SEARCH,
    "always": ldap3.DEREF_ALWAYS,
}  # fmt: skip
_ESCAPED = re.compile(r"((?:\\[0-9a-fA-F]{2})+)|\\(.)")
_NOT_IN_UPN = re.compile(r'["\[\]:;|=+*?<>/\\,@]')  # Active Directory does not allow these characters in account names.


class PasswordChangeRejected(DirectoryError):
    """The directory rejected a new password."""


class CredentialsRejected(Exception):
    """The directory rejected the username and password. ``known`` indicates whether the user exists."""

    def __init__(self, *, known: bool) -> None:
        super().__init__("refused")
        self.known = known


@record_class(frozen=True, slots=True)
class User:
    """An authenticated user. ``alias`` is the name of the entity alias."""

    alias: str
    groups: Sequence[str]
    email: str = ""


class Directory(DirectoryConnection):
    """A connection for logins. Its methods raise DirectoryError."""

    def __init__(self, config: Config) -> None:
        super().__init__(config)
        self._config = config
        self.dereferencing = _DEREFERENCING[config.dereference_aliases]
        self.page_size = max(config.max_page_size, 0)

    def log_in(self, username: str, password: str, *, with_email: bool = False) -> User:
        """Authenticate a user and look up their groups, trying the next server if one is busy or silent.

        Raises CredentialsRejected if the username or password is wrong.
        """
        while True:
            try:
                return self._log_in(username, password, with_email)
            except Busy:
                if not self.remaining_urls:
                    raise
                self.settings = replace(self._config, url=",".join(self.remaining_urls))

    def _log_in(self, username: str, password: str, with_email: bool) -> User:
        """Verify the password by binding as the user, and return the user's entity alias and groups. Raises
        CredentialsRejected if the user is unknown or the password is wrong.
        """
        with self.connected():
            if self._config.uses_user_search:
                dn, alias = self._search_user(username)
                if not dn:
                    # Keeps the response time from revealing whether the user exists.
                    self.bind(f"{self._config.userattr}={escape_rdn(username)},{self._config.userdn}", password)
                    raise CredentialsRejected(known=False)
                name = dn
            else:
                name = self._direct_bind_name(username)
            if not self.bind(name, password):
                raise CredentialsRejected(known=True)
            if self._config.uses_user_search and not alias and not self._config.username_as_alias:
                raise Rejected(
                    f"cannot choose an entity alias for {dn!r}: the entry has several values of {self._config.userattr}"
                )
            if not self._config.uses_user_search:
                dn, alias = self._resolve_bound_user(username, name)
                self._check_user_filter(username, dn)
            email = self._read_email(dn) if with_email and dn else ""
            self._bind_for_groups()
            return User(alias, self._search_groups(username, dn), email)

    def _read_email(self, dn: str) -> str:
        with suppress(Rejected):  # Users may not be allowed to read their own entry.
            for _, attributes in self.search(dn, MATCH_ALL_FILTER, ["mail"], ldap3.BASE):
                return next(iter(attributes.get("mail", ())), b"").decode("utf-8", "replace")
        return ""

    def replace_password(self, new: str) -> None:
        """Change the password of the bind account, ``binddn``. Raises PasswordChangeRejected if the directory rejects
        it.
        """
        with self.connected():
            self._bind_service_account()
            config, extend = self._config, self.connection.extend
            if config.schema == "ad":
                change = extend.microsoft.modify_password  # Without the old password, this is an administrative reset.
                changed = change(config.binddn, new, config.bindpass) or change(config.binddn, new)
            else:
                changed = extend.standard.modify_password(config.binddn, config.bindpass, new)
            if not changed:
                error_type = (
                    DirectoryError
                    if self.connection.result["result"] in INCONCLUSIVE_BIND_CODES
                    else PasswordChangeRejected
                )
                raise error_type(f"the password was not changed: {self.result}")

    def retry_password_change(self, new: str) -> bool:
        """Retry a change to the password ``new`` that got no response. Return False if the directory rejects it.

        The directory may still be processing the first attempt, and could complete it later.
        """
        try:
            self.replace_password(new)
        except PasswordChangeRejected:
            return False
        return True

    def accepts_bind_credentials(self) -> bool:
        """Return whether the directory accepts ``binddn`` and ``bindpass``."""
        with self.connected():
            return self.bind(self._config.binddn, self._config.bindpass)

    def _bind_service_account(self) -> None:
        """Bind as ``binddn``, trying the current, pending and previous passwords."""
        config = self._config
        self.bind_with_any(config.binddn, (config.bindpass, config.next_bindpass, config.previous_bindpass))

    def _bind_anonymously(self) -> None:
        """Rebind the connection without credentials. Raises DirectoryError if the directory rejects anonymous binds."""
        self.connection.user = self.connection.password = None
        if not self.connection.rebind(authentication=ldap3.ANONYMOUS, read_server_info=False):
            raise Rejected(f"the directory does not allow anonymous searches: {self.result}")

    def _bind_for_groups(self) -> None:
        """Switch to the identity that searches for groups: anonymous or the service account, as configured. Otherwise,
        stay bound as the user.
        """
        if self._config.anonymous_group_search:
            self._bind_anonymously()
        elif self._config.binddn and self._config.bindpass:
            self._bind_service_account()

    def _direct_bind_name(self, username: str) -> str:
        """Return the DN or UPN with which a user binds when there is no user search.

        Raises CredentialsRejected if the username is not valid in a UPN.
        """
        config = self._config
        if not config.upndomain:
            return f"{config.userattr}={escape_rdn(username)},{config.userdn}"
        if _NOT_IN_UPN.search(username):
            raise CredentialsRejected(known=False)
        return f"{username}@{config.upndomain}"

    def _search_user(self, username: str) -> tuple[str, str]:
        """Search for a user and return the DN and the alias. Both are empty unless exactly one entry matches.

        The alias is also empty if ``userattr`` has several values, since one of them could be another user's alias.
        """
        config = self._config
        if config.binddn and config.bindpass:
            self._bind_service_account()
        else:
            self._bind_anonymously()
        entries = self.search(config.userdn, self._user_filter(config.search_filter, username), [config.userattr])
        if len(entries) != 1:
            return "", ""
        dn, attributes = entries[0]
        names = attributes.get(config.userattr.lower()) or [dn.encode()]
        return dn, names[0].decode("utf-8", "replace") if len(names) == 1 else ""

    def _user_filter(self, template: str, username: str) -> str:
        """Return the search filter that matches a user by any of the attributes allowed for logins."""
        config, names = self._config, {self._config.userattr: username}
        if config.upndomain:
            names = {"userPrincipalName": f"{username}@{config.upndomain}"}
            if config.enable_samaccountname_login:
                names["sAMAccountName"] = username
        filters = [
            render_filter(template, {"UserAttr": attribute, "Username": escape_filter_chars(name)})
            for attribute, name in names.items()
        ]
        return filters[0] if len(filters) == 1 else f"(|{''.join(filters)})"

    def _resolve_bound_user(self, username: str, name: str) -> tuple[str, str]:
        """Return the DN and the alias of the user who has bound as ``name``, as the directory spells them.

        The directory accepts other spellings of a name too, and these must not create separate entities.
        """
        config = self._config
        if not config.upndomain:
            with suppress(DirectoryError):  # Users may not be allowed to read their own entry.
                for dn, _ in self.search(name, MATCH_ALL_FILTER, [], ldap3.BASE):
                    return dn, dn
            return name, config.stored_name(name)
        if not config.userdn:
            return "", config.stored_name(name)
        entries = self.search(config.userdn, self._user_filter(USER_FILTER, username), ["userPrincipalName"])
        if len(entries) != 1:
            raise Rejected(f"{len(entries)} entries under userdn have the userPrincipalName {name!r}")
        dn, attributes = entries[0]
        names = attributes.get("userprincipalname") or [dn.encode()]
        return dn, names[0].decode("utf-8", "replace")

    def _check_user_filter(self, username: str, dn: str) -> None:
        """Raise CredentialsRejected unless the bound user's entry matches ``userfilter``."""
        config = self._config
        if not config.filter_excludes_users:
            return
        if not dn:
            raise Rejected("userfilter cannot be checked without userdn")
        filters = [self._user_filter(config.search_filter, username)]
        if config.upndomain:
            # The entry is already known, so a filter may also name it without the domain, as in
            # (&(sAMAccountName={{.Username}})(memberOf=...)). With another UserAttr, it could evade an exclusion.
            values = {"UserAttr": "userPrincipalName", "Username": escape_filter_chars(username)}
            filters.append(render_filter(config.search_filter, values))
        if not any(self.search(dn, each, [], ldap3.BASE) for each in filters):  # A failed search also denies the login.
            raise CredentialsRejected(known=False)

    def _search_groups(self, username: str, dn: str) -> Sequence[str]:
        """Return the names of a user's groups, from ``tokenGroups`` or from the group search."""
        config = self._config
        if config.use_token_groups:
            return self._token_groups(dn) if dn else []
        if not config.groupdn or not config.groupfilter:
            return []
        values = {"Username": escape_filter_chars(username), "UserDN": escape_filter_chars(dn)}
        attribute, names = config.groupattr.lower(), []
        for group, attributes in self.search(config.groupdn, render_filter(config.groupfilter, values), [attribute]):
            group_values = [value.decode("utf-8", "replace") for value in attributes.get(attribute, ())]
            names += (
                group_values
                if group_values and attribute == "cn"
                else [_common_name(value) for value in group_values or [group]]
            )
        return names

    def _token_groups(self, dn: str) -> Sequence[str]:
        """Return all groups of a user in Active Directory, from the security identifiers in ``tokenGroups``."""
        entries = self.search(dn, MATCH_ALL_FILTER, ["tokenGroups"], ldap3.BASE)
        sids = [sid for _, attributes in entries for sid in attributes.get("tokengroups", ())]
        if not sids:
            return []
        base = self._config.groupdn or _domain_dn(dn)
        any_of = "".join(f"(objectSid={escape_bytes(sid)})" for sid in sids)
        return [_common_name(group) for group, _ in self.search(base, f"(|{any_of})", [])]


def _common_name(text: str) -> str:
    """Return the name of a group from its DN. Text that is not a DN is returned unchanged."""
    try:
        kind, value, _ = parse_dn(text)[0]
    except LDAPInvalidDnError, IndexError:
        return text
    return _unescape_dn_value(value) if kind.lower() == "cn" else text


def _unescape_dn_value(value: str) -> str:
    """Remove the escapes from a value in a DN (RFC 4514 section 2.4)."""
    return _ESCAPED.sub(
        lambda match: match[2] or bytes.fromhex(match[1].replace("\\", "")).decode("utf-8", "replace"), value
    )


def _domain_dn(dn: str) -> str:
    """Return the DN of the domain to which an entry belongs."""
    return ",".join(f"{kind}={value}" for kind, value, _ in parse_dn(dn) if kind.lower() == "dc")

"""The engine's operations on an LDAP directory. They all block, so call them in a thread."""

import contextlib
import re
from collections.abc import Iterable, Sequence

import ldap3
from ldap3.utils.conv import escape_filter_chars

from ...common.errors import InvalidRequest
from ...framework.clients.ldap.connection import MATCH_ALL_FILTER, DirectoryConnection, DirectoryError
from .config import Config
from .ldif import CreatedAccount, RenderedChange, names_changed_entry

_MODIFY_OPERATIONS = {"add": ldap3.MODIFY_ADD, "delete": ldap3.MODIFY_DELETE, "replace": ldap3.MODIFY_REPLACE}
_NO_SUCH_ATTRIBUTE = 16
_NO_SUCH_OBJECT = 32
_UNWILLING_TO_PERFORM = 53
_UNSUPPORTED = (2, _UNWILLING_TO_PERFORM)  # the former is protocolError
_VALUE_CODES = (_NO_SUCH_ATTRIBUTE, 20)  # the latter is attributeOrValueExists
_NOTHING_TO_CHANGE_CODES = (*_VALUE_CODES, _NO_SUCH_OBJECT, 68)
"""Result codes (RFC 4511, appendix A) which mean that the value or entry does not exist, or already exists."""
_NAME_PART = re.compile(r" *([\w.-]+) *=((?:\\.|[^\\,+])+)(\+?)")  # "+" joins the parts of a multi-valued RDN
_DN_ESCAPE = re.compile(rb"\\(?:([0-9A-Fa-f]{2})|(.))")


class Directory(DirectoryConnection):
    """A client with one connection to the directory. Its methods raise DirectoryError and InvalidRequest.

    ``passwords`` are the candidate passwords of the bind account (``binddn``).
    """

    def __init__(self, config: Config, passwords: Sequence[str]) -> None:
        super().__init__(config)
        self._config = config
        self._passwords = passwords

    def resolve_managed_dn(self, username: str, dn: str) -> str:
        """Return the DN of an account. Raises InvalidRequest if it does not exist or is the bind account."""
        with self.connected():
            self._bind_as_root()
            account_dn, bind_dn = self._find_dn(username, dn), self._config.binddn
            # Some directories hide the bind account, or have no entry for it.
            with contextlib.suppress(InvalidRequest):
                bind_dn = self._find_dn(bind_dn, bind_dn)
            if account_dn.lower() == bind_dn.lower():
                raise InvalidRequest(
                    "this account is the mount's bind account (binddn): rotate its password with rotate-root"
                )
            return account_dn

    def can_bind(self, username: str, dn: str, password: str) -> bool:
        """Return whether a bind as the account succeeds with this password."""
        with self.connected():
            if "=" not in dn:
                self._bind_as_root()
                dn = self._find_dn(username, dn)
            return self.bind(dn, password)

    def accepts_bind_password(self, password: str) -> bool:
        """Return whether a bind as ``binddn`` succeeds with this password."""
        with self.connected():
            return self.bind(self._config.bind_name, password)

    def set_password(self, username: str, dn: str, new: str) -> None:
        """Reset the password of an account, using the bind account's privileges."""
        with self.connected():
            self._bind_as_root()
            self._modify_password(self._find_dn(username, dn), new)

    def set_bind_password(self, new: str) -> None:
        """Change the password of the bind account."""
        with self.connected():
            old = self._bind_as_root()
            name = self._config.binddn
            self._modify_password(name if "=" in name else self._find_dn(name, ""), new, old)

    def change_password(self, dn: str, old: str, new: str) -> None:
        """Bind as ``dn`` with its old password, and change it to the new one."""
        with self.connected():
            if not self.bind(dn, old):
                raise DirectoryError(f"the directory does not accept the password of {dn!r}")
            self._modify_password(dn, new, old)

    def first_existing_dn(self, names: Iterable[str]) -> str:
        """Return the first of these DNs that exists, or an empty string if none does."""
        with self.connected():
            self._bind_as_root()
            return next((dn for dn in names if self._canonical_dn(dn)), "")

    def apply(self, changes: Sequence[RenderedChange]) -> None:
        """Apply changes in order, and raise DirectoryError at the first that fails."""
        with self.connected():
            self._bind_as_root()
            for change in changes:
                if self._apply(change):
                    raise DirectoryError(f"{change.kind} of {change.dn!r} failed: {self.result}")

    def first_held(self, memberships: Iterable[Sequence[str]]) -> Sequence[str] | None:
        """Return the first group, attribute and value that exists. A group that cannot be searched has none."""
        with self.connected():
            self._bind_as_root()
            for membership in memberships:
                with contextlib.suppress(DirectoryError):
                    if self._has_member(*membership):
                        return membership
            return None

    def has_entry_named_like(self, dns: Iterable[str]) -> bool:
        """Return whether any naming context has an entry with the name (RDN) of one of ``dns``.

        Raises DirectoryError unless all of them can be searched.
        """
        with self.connected():
            self._bind_as_root()
            root_entries = self.search("", MATCH_ALL_FILTER, ["namingContexts"], ldap3.BASE)
            contexts = [name for _, attributes in root_entries for name in attributes.get("namingcontexts", ())]
            if not contexts:
                raise DirectoryError("the directory does not list its naming contexts")
            search_filter = f"(|{''.join(map(_name_filter, dns))})"
            return any(self.search(context.decode(errors="replace"), search_filter, []) for context in contexts)

    def undo(self, changes: Sequence[RenderedChange], account: CreatedAccount) -> list[RenderedChange]:
        """Apply all changes that remove an account, continuing after failures. Then raise DirectoryError if any failed.

        A change that finds nothing to change is either repeated, as after a crash, or wrong. The directory returns the
        same error for both. This raises for some that are evidently wrong, and returns the others, or their parts, for
        the caller to report. Do not add further guesses: they break harmless templates, and still miss wrong ones.
        """
        with self.connected():
            self._bind_as_root()
            unapplied = [outcome for change in changes for outcome in self._apply_each_part(change)]
            if errors := [error for _, code, error in unapplied if code not in _NOTHING_TO_CHANGE_CODES]:
                raise DirectoryError("; ".join(errors))
            if not unapplied:
                return []
            self._check_memberships_ended(account.memberships)
            doubts = [error for change, code, error in unapplied if not _names_account(change, code, account, changes)]
            remaining = self._remaining_entries(account)
            if remaining and doubts:
                raise DirectoryError(f"{'; '.join(doubts)}, and {remaining[0]!r} still exists: check deletion_ldif")
            # A missing group was deleted if the account had joined it. Any other may be a typo for such a group, which
            # matters only while the account can log in.
            missing = [change.dn for change, code, _ in unapplied if code == _NO_SUCH_OBJECT]
            # Deleting a password that the account does not have leaves its real one in place.
            # The deletion of its own password may be a repeated one, which the login below checks.
            no_effect = [
                change
                for change, code, _ in unapplied
                if code == _NO_SUCH_ATTRIBUTE and _values(change)
                if account.password not in filter(None, _values(change))
            ]
            parts = [part for change in changes for part in change.split() if part not in no_effect]
            is_usable = remaining and not any(map(account.is_locked_by, parts))
            if is_usable and not all(account.is_named_by(dn) or account.has_joined(dn) for dn in missing):
                self._check_memberships_ended(account.joined)
            # The directory may have hashed the password, so that a change which deletes its value finds none.
            values = [value for change, _, _ in unapplied for value in _values(change)]
            if account.password in filter(None, values) and any(self.bind(dn, account.password) for dn in remaining):
                raise DirectoryError(f"{remaining[0]!r} can still log in: check deletion_ldif")
            return [change for change, _, _ in unapplied]

    def _has_member(self, group: str, attribute: str, member: str) -> bool:
        return bool(self._canonical_dn(group, f"({attribute}={escape_filter_chars(member)})"))

    def _check_memberships_ended(self, memberships: Sequence[Sequence[str]]) -> None:
        for group, attribute, member in memberships:
            if self._has_member(group, attribute, member):
                raise DirectoryError(f"{member!r} is still a member of {group!r}: check deletion_ldif")

    def _apply_each_part(self, change: RenderedChange) -> list[tuple[RenderedChange, int, str]]:
        """Apply a change, and return it or its parts that were not applied, each with a result code and a message."""
        if not (code := self._apply(change)):
            return []
        error = f"{change.kind} of {change.dn!r} failed: {self.result}"
        # Samba and Active Directory return this code, and not noSuchAttribute, for the removal of a non-member.
        if code == _UNWILLING_TO_PERFORM and self._removes_non_member(change):
            code = _NO_SUCH_ATTRIBUTE
        # The directory rejects a whole modification if one of its parts is already in effect.
        if change.kind == "modify" and code in _VALUE_CODES and len(parts := change.split()) > 1:
            return [outcome for part in parts for outcome in self._apply_each_part(part)]
        return [(change, code, error)]

    def _removes_non_member(self, change: RenderedChange) -> bool:
        return any(
            not self._has_member(change.dn, name, member.decode(errors="replace"))
            for operation, name, members in change.parts
            if (operation, name.lower()) == ("delete", "member")
            for member in members
        )

    def _remaining_entries(self, account: CreatedAccount) -> list[str]:
        if account.dns or not self._config.userdn:
            return [dn for dn in account.dns if self._canonical_dn(dn)]
        return [dn for dn, _ in self._search_users(self._config.user_attribute, account.username)]

    def _bind_as_root(self) -> str:
        """Bind as ``binddn``, and return the password that worked."""
        return self.bind_with_any(self._config.bind_name, self._passwords)

    def _find_dn(self, username: str, dn: str) -> str:
        """Return the DN of an account: ``dn`` if it is a full DN, otherwise the result of a search below ``userdn``.

        Raises InvalidRequest unless there is exactly one such entry.
        """
        if "=" in dn:
            if not (canonical_dn := self._canonical_dn(dn)):
                raise InvalidRequest(f"the directory has no entry {dn[:256]!r}")
            return canonical_dn
        config, name = self._config, dn or username
        if config.user_attribute.lower() != "userprincipalname":
            entries = self._search_users(config.user_attribute, name)
        elif not (entries := self._search_users(config.user_attribute, config.principal(name))):
            # Administrators and older accounts have no such attribute, but can log in as if they had it.
            entries = self._search_users("sAMAccountName", name.partition("@")[0].rpartition("\\")[2])
        if len(entries) != 1:
            raise InvalidRequest(
                f"expected one entry with {config.user_attribute}={name[:64]} below userdn {config.userdn!r}, but "
                f"found {len(entries)}"
            )
        return entries[0][0]

    def _search_users(self, attribute: str, name: str) -> Sequence[tuple[str, object]]:
        """Return the entries below ``userdn`` whose ``attribute`` equals ``name``."""
        return self.search(self._config.userdn, f"({attribute}={escape_filter_chars(name)})", [])

    def _canonical_dn(self, dn: str, search_filter: str = MATCH_ALL_FILTER) -> str:
        """Return the DN of an entry as the directory spells it, or an empty string if no such entry matches."""
        self.connection.search(dn, search_filter, search_scope=ldap3.BASE, attributes=[ldap3.NO_ATTRIBUTES])
        if self.connection.result["result"] not in (0, _NO_SUCH_OBJECT):
            raise DirectoryError(f"a search for {dn!r} failed: {self.result}")
        entries = self.connection.response if self.connection.result["result"] == 0 else ()
        return next((str(entry.get("dn", dn)) for entry in entries or ()), "")

    def _modify_password(self, dn: str, new: str, old: str | None = None) -> None:
        """Change the password of an entry in the way that the schema requires. Raises DirectoryError on failure.

        ``old`` is the current password, which is given if the account is changing its own.
        """
        config, extend, first_error = self._config, self.connection.extend, ""
        if config.schema == "ad":
            change = extend.microsoft.modify_password
            if not (succeeded := bool(old) and change(dn, new, old)):
                first_error = self.result if old else ""
                succeeded = change(dn, new)  # an administrator's reset
        elif config.schema == "racf":
            attribute = "racfPassPhrase" if config.credential_type == "phrase" else "racfPassword"
            succeeded = self._replace_attributes(dn, {attribute: new, "racfAttributes": "noexpired"})
        # Prefer the Password Modify operation (RFC 3062), which hashes the password, but is not always supported.
        else:
            succeeded = extend.standard.modify_password(dn, old.encode() if old else None, new.encode())
            if not succeeded and self.connection.result["result"] in _UNSUPPORTED:
                succeeded = self._replace_attributes(dn, {"userPassword": new})
        if not succeeded:
            raise DirectoryError(f"the password of {dn!r} was not changed: {first_error or self.result}")

    def _replace_attributes(self, dn: str, values: dict[str, str]) -> bool:
        """Replace attributes of an entry, and return whether that succeeded."""
        changes = {name: [(ldap3.MODIFY_REPLACE, [value.encode()])] for name, value in values.items()}
        return bool(self.connection.modify(dn, changes))

    def _apply(self, change: RenderedChange) -> int:
        """Apply a change, and return the LDAP result code."""
        if change.kind == "add":
            self.connection.add(change.dn, attributes={name: list(values) for _, name, values in change.parts})
        elif change.kind == "delete":
            self.connection.delete(change.dn)
        else:
            changes: dict[str, list[tuple[str, list[bytes]]]] = {}
            for operation, name, values in change.parts:
                changes.setdefault(name, []).append((_MODIFY_OPERATIONS[operation], list(values)))
            self.connection.modify(change.dn, changes)
        return int(self.connection.result["result"])


def _name_filter(dn: str) -> str:
    """Return a search filter for the attributes and values of a DN's first RDN, which has other escapes (RFC 4514)."""
    filters, position = [], 0
    while match := _NAME_PART.match(dn, position):
        value = _DN_ESCAPE.sub(lambda escape: escape[2] or bytes.fromhex(escape[1].decode()), match[2].encode())
        filters.append(f"({match[1]}={escape_filter_chars(value.decode(errors='replace').strip())})")
        if not match[3]:
            return f"(&{''.join(filters)})"
        position = match.end()
    raise DirectoryError(f"{dn[:256]!r} is not a DN")


def _values(change: RenderedChange) -> list[str]:
    return [value.decode(errors="replace") for _, _, values in change.parts for value in values]


def _names_account(
    change: RenderedChange, code: int, account: CreatedAccount, all_changes: Sequence[RenderedChange]
) -> bool:
    """Return whether a change is for an entry of the account, or for one of its memberships."""
    if account.is_named_by(change.dn):
        return True
    members = [value for value in _values(change) if account.is_named_by(value)]
    if code != _NO_SUCH_OBJECT:
        return bool(members)
    # A group does not exist. If the account itself is changed too, the memberships that remain decide the result.
    return any(names_changed_entry(member, all_changes) for member in members)

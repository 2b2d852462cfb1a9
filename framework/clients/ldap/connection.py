"""A connection to a directory. All functions block, so call them in a thread (``threads``)."""

import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, override
from urllib.parse import urlsplit

import ldap3
from ldap3.core.exceptions import LDAPBindError, LDAPCommunicationError, LDAPException, LDAPResponseTimeoutError
from ldap3.core.tls import Tls
from pyasn1.error import PyAsn1Error

from .settings import CONNECTION_SECONDS, REQUEST_SECONDS, DirectorySettings

INCONCLUSIVE_BIND_CODES = (1, 2, 3, 7, 8, 10, 11, 13, 51, 52, 80)
"""Result codes of a bind (RFC 4511, appendix A) that do not mean a wrong password: errors, a busy directory, or one
that does not allow this kind of bind, or only over TLS."""
_BUSY_CODES = (51, 52)
_TOO_MANY_ENTRIES = 4
_PAGE_SIZE = 500  # most directories allow this page size
MATCH_ALL_FILTER = "(objectClass=*)"


class DirectoryError(Exception):
    """The directory cannot be reached, or a request to it has failed. The message is for operators."""


class Rejected(DirectoryError):
    """The directory responds, but not as the settings expect. For example, it rejects the bind account or a search."""


class Busy(DirectoryError):
    """The directory is reachable, but is busy or unavailable."""


class NoResponse(DirectoryError):
    """The connection was lost or timed out. The directory may still apply the change."""


class DirectoryConnection:
    """One connection to the first URL that can be reached. Its methods raise DirectoryError."""

    dereferencing: str = ldap3.DEREF_NEVER
    page_size: int = 0  # for search results; 0 disables paging

    def __init__(self, settings: DirectorySettings) -> None:
        self.settings = settings
        self.connection: Any = None
        self.remaining_urls: list[str] = []  # URLs that were not tried yet
        self._aborted = False

    def abort(self) -> None:
        """Close the connection. Can be called from another thread."""
        self._aborted = True
        with suppress(AttributeError, OSError):
            self.connection.socket.shutdown(socket.SHUT_RDWR)

    @contextmanager
    def connected(self) -> Iterator[None]:
        """Connect to the first reachable URL for the duration of the block, and convert errors to DirectoryError."""
        tls, problems = _Tls(self.settings.tls()), []
        for number, url in enumerate(self.settings.urls, 1):
            self.remaining_urls = self.settings.urls[number:]
            try:
                self._connect(url, tls)
                break
            except (LDAPException, OSError) as error:
                problems.append(f"{url}: {error}")
                with suppress(AttributeError, OSError):
                    self.connection.socket.close()
                if self._aborted:
                    break
        else:
            raise DirectoryError(f"the directory cannot be reached: {'; '.join(problems)}")
        try:
            if self._aborted:  # perhaps before there was a connection to close
                raise DirectoryError("the request was cancelled")
            yield
        except (LDAPCommunicationError, LDAPResponseTimeoutError, OSError) as error:
            raise NoResponse(f"{type(error).__name__}: {error}") from None
        except LDAPException as error:
            raise DirectoryError(f"{type(error).__name__}: {error}") from None
        except PyAsn1Error:
            raise NoResponse("the directory's response cannot be read") from None
        finally:
            with suppress(LDAPException, OSError):
                self.connection.unbind()

    def _connect(self, url: str, tls: Tls) -> None:
        """Open ``self.connection`` to ``url`` without binding, and upgrade it with StartTLS if configured."""
        settings, parts = self.settings, urlsplit(url)
        connect_timeout = settings.connection_timeout or CONNECTION_SECONDS
        server = ldap3.Server(
            str(parts.hostname), port=parts.port, use_ssl=parts.scheme == "ldaps", tls=tls, get_info=ldap3.NONE,
            connect_timeout=connect_timeout,
        )  # fmt: skip
        self.connection = ldap3.Connection(
            server, auto_referrals=False, auto_escape=False, check_names=False,
            receive_timeout=connect_timeout,  # for TLS, which would otherwise leave no time for the next URL
        )  # fmt: skip
        self.connection.open(read_server_info=False)
        if settings.starttls and parts.scheme == "ldap":
            self.connection.start_tls(read_server_info=False)
        self.connection.socket.settimeout(settings.request_timeout or REQUEST_SECONDS)

    def bind(self, name: str, password: str) -> bool:
        """Return whether the directory accepts the password. Raises DirectoryError if it did not check it."""
        if not name or not password:  # such a bind would be anonymous, and succeed
            return False
        secret = password.encode()  # ldap3 applies SASLprep to text, which can remove all of it
        try:
            if self.connection.rebind(name, secret, ldap3.SIMPLE, read_server_info=False):
                return True
        except LDAPBindError:  # ldap3's error for a timeout or a closed connection
            raise Busy("the LDAP server did not respond to the bind request") from None
        if (code := self.connection.result["result"]) in INCONCLUSIVE_BIND_CODES:
            kind = Busy if code in _BUSY_CODES else DirectoryError
            raise kind(f"the LDAP server could not verify the password: {self.result}")
        return False

    def bind_with_any(self, name: str, passwords: Sequence[str]) -> str:
        """Bind as ``name`` with each password in turn, since a rotation may be in progress. Returns the accepted
        one.
        """
        for password in passwords:
            if self.bind(name, password):
                return password
        raise Rejected(f"the directory does not accept binddn and bindpass: {self.result}")

    def search(
        self, base: str, search: str, attributes: list[str], scope: str = ldap3.SUBTREE
    ) -> list[tuple[str, Mapping[str, list[bytes]]]]:
        """Return the DN and the attributes of each entry that matches the filter ``search``. Attribute names are in
        lower case."""
        options: dict[str, Any] = {
            "search_scope": scope, "attributes": attributes or [ldap3.NO_ATTRIBUTES],
            "dereference_aliases": self.dereferencing,
        }  # fmt: skip
        size = self.page_size
        if not size:
            self.connection.search(base, search, **options)
            entries = self.connection.response or []
            if self.connection.result["result"] == _TOO_MANY_ENTRIES:  # Active Directory gives at most 1000
                size = _PAGE_SIZE
        if size:
            entries = self.connection.extend.standard.paged_search(
                base, search, paged_size=size, generator=False, **options
            )
        if self.connection.result["result"]:
            raise Rejected(f"a search under {base!r} failed: {self.result}")
        return [
            (entry["dn"], {name.lower(): values for name, values in entry["raw_attributes"].items()})
            for entry in entries if entry["type"] == "searchResEntry"
        ]  # fmt: skip

    @property
    def result(self) -> str:
        """The description and message of the directory's last result."""
        result = self.connection.result
        return f"{result['description']} {result['message']}".strip()


class _Tls(Tls):
    """TLS with the context of the settings. ldap3's own class checks host names less strictly, and reads
    certificates only from files."""

    def __init__(self, context: Any) -> None:
        super().__init__()
        self._context = context

    @override
    def wrap_socket(self, connection: Any, do_handshake: bool = False) -> None:
        """Replace the socket of an ldap3 connection with a TLS socket for the server's host name, using the configured
        context.
        """
        connection.socket = self._context.wrap_socket(
            connection.socket, do_handshake_on_connect=do_handshake, server_hostname=connection.server.host
        )

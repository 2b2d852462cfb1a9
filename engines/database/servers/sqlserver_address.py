"""Addresses of Microsoft SQL Server, in the forms that Vault accepts.

They are URLs, ``sqlserver://USER:PASSWORD@HOST:1433?database=NAME``, or keywords and values as in Azure's portal:
``server=tcp:HOST,1433;user id=USER;password=PASSWORD;database=NAME``.
"""

import re
from collections.abc import Mapping
from urllib.parse import parse_qsl, unquote, urlsplit

from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....framework.wire import is_port

_FORMAT_ERROR = "connection_url must have the form sqlserver://{{username}}:{{password}}@HOST:1433?database=NAME"
_SERVER = re.compile(r"(?:tcp:)?(?P<host>[^,\\]+)(?:\\(?P<instance>[^,]+))?(?:,\s*(?P<port>\d{1,5}))?", re.IGNORECASE)
_SYNONYMS = {
    **dict.fromkeys(("data source", "address", "addr", "network address"), "server"),
    **dict.fromkeys(("user", "uid"), "user id"),
    "pwd": "password", "initial catalog": "database", "application name": "app name",
    "server certificate": "servercertificate", "host name in certificate": "hostnameincertificate",
}  # fmt: skip
_YES, _NO = ("true", "1", "t", "yes"), ("false", "0", "f", "no")
_ENCRYPTION = {  # The driver's value, and whether the certificate is verified.
    **dict.fromkeys(("", "optional", *_NO), ("yes", False)),
    **dict.fromkeys(("mandatory", *_YES), ("yes", True)),
    "strict": ("strict", True),
    "disable": ("no", False),
}
_OPTIONS = {"database", "applicationintent", "hostnameincertificate", "multisubnetfailover"}
_IGNORED_PARAMETERS = {"app name", "connection timeout", "dial timeout", "keepalive", "log", "packet size"}
UNSUPPORTED_SECURITY_PARAMETERS = frozenset({"tlsmin", "epa enabled", "servercertificate"})
"""Security parameters that cannot be passed to the driver."""
_UNSUPPORTED_PREFIXES = ("fedauth", "authenticator", "certificate", "clientcertpath", "krb5-")
"""Prefixes of parameters that change how the server or the user is authenticated."""


@record_class(frozen=True, slots=True)
class Address:
    """A parsed connection string. ``server`` and ``options`` go to the driver; ``ignored`` lists unused parameters."""

    server: str
    user: str
    password: str
    options: Mapping[str, str]
    ignored: tuple[str, ...]


def parse_address(text: str) -> Address:
    """Parse a connection string in URL or keyword form. Raises InvalidRequest if it is invalid or unsupported."""
    try:
        parameters = _parse_url(text) if "://" in text else _parse_keywords(text)
    except ValueError:
        raise InvalidRequest(_FORMAT_ERROR) from None
    server = _SERVER.fullmatch(parameters.pop("server", ""))
    port = parameters.pop("port", "") or (server and server["port"]) or ""
    if server is None or (port and not is_port(port)):
        raise InvalidRequest(_FORMAT_ERROR)
    host = {".": "localhost", "(local)": "localhost"}.get(server["host"].strip(), server["host"].strip())
    server_address = f"{host}\\{server['instance']}" if server["instance"] and not port else f"{host},{port or 1433}"
    user, password = parameters.pop("user id", ""), parameters.pop("password", "")
    options = _extract_driver_options(parameters)
    ignored = sorted(parameters.keys() - _OPTIONS - _IGNORED_PARAMETERS)
    return Address(server_address, user, password, options, tuple(ignored))


def _parse_url(text: str) -> dict[str, str]:
    """Return the parameters of a ``sqlserver://`` URL. Raises ValueError if it is malformed."""
    url = urlsplit(text)
    instance = url.path.strip("/")
    if url.scheme != "sqlserver" or not url.hostname or "/" in instance:
        raise ValueError
    return _normalize_names(parse_qsl(url.query)) | {
        "server": f"{url.hostname}\\{instance}" if instance else url.hostname, "port": str(url.port or ""),
        "user id": unquote(url.username or ""), "password": unquote(url.password or ""),
    }  # fmt: skip


def _parse_keywords(text: str) -> dict[str, str]:
    """Return the parameters of a ``name=value;...`` connection string. Raises ValueError if it is malformed."""
    pairs = [item.partition("=") for item in text.split(";") if item.strip()]
    if not all(separator for _, separator, _ in pairs):
        raise ValueError
    return _normalize_names([(name, value.strip()) for name, _, value in pairs])


def _normalize_names(pairs: list[tuple[str, str]]) -> dict[str, str]:
    """Return the pairs as a dict, with names lowercased and synonyms replaced by their canonical names."""
    names = [" ".join(name.lower().split()) for name, _ in pairs]
    return {_SYNONYMS.get(name, name): value for name, (_, value) in zip(names, pairs, strict=True)}


def _extract_driver_options(parameters: dict[str, str]) -> dict[str, str]:
    """Return the driver options for the parameters, and remove the encryption parameters from ``parameters``.

    Raises InvalidRequest if a parameter is invalid or unsupported.
    """
    encrypt = parameters.pop("encrypt", "").lower()
    trust = parameters.pop("trustservercertificate", parameters.pop("trust server certificate", "")).lower()
    if encrypt not in _ENCRYPTION:
        raise InvalidRequest("connection_url: encrypt must be true, false, strict or disable")
    if trust not in ("", *_YES, *_NO):
        raise InvalidRequest("connection_url: TrustServerCertificate must be true or false")
    if unsupported := [name for name in parameters if name.startswith(_UNSUPPORTED_PREFIXES)]:
        raise InvalidRequest(f"connection_url: the parameter {unsupported[0][:64]!r} is not supported")
    level, verify_certificate = _ENCRYPTION[encrypt]
    if trust:
        verify_certificate = trust in _NO
    options = {name: value for name, value in parameters.items() if name in _OPTIONS}
    return {**options, "encrypt": level, "trustservercertificate": "no" if verify_certificate else "yes"}

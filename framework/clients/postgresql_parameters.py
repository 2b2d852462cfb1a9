"""Reads PostgreSQL connection parameters as libpq does: https://www.postgresql.org/docs/current/libpq-connect.html

A parameter comes from the connection string, else from the service file, else from the environment. The string is a
URL, or keyword/value pairs such as ``host=db user=app dbname=shop``. The tests compare the results with ``psql``.
"""

import configparser
import logging
import os
import re
from collections.abc import Callable, Mapping
from urllib.parse import parse_qsl, quote, unquote

from ...common.errors import InvalidRequest

_log = logging.getLogger("caveau.framework.postgresql_url")

_VARIABLES = {
    "application_name": "PGAPPNAME",
    "connect_timeout": "PGCONNECT_TIMEOUT",
    "dbname": "PGDATABASE",
} | {
    name: f"PG{name.replace('_', '').upper()}"
    for name in (
        "channel_binding", "gssencmode", "host", "hostaddr", "options", "passfile", "password", "port", "require_auth",
        "requirepeer", "service", "ssl_max_protocol_version", "ssl_min_protocol_version", "sslcert", "sslcertmode",
        "sslcrl", "sslcrldir", "sslkey", "sslmode", "sslnegotiation", "sslrootcert", "user",
    )
}  # fmt: skip
# As in Go, which Vault uses, the credentials end at the last "@", and a "#" after them starts a fragment.
_URL = re.compile(
    r"postgres(?:ql)?://(?:(?P<credentials>(?:(?!\?\w+=)[^/])*)@)?(?P<hosts>[^/?#]*)(?:/(?P<dbname>[^?#]*))?"
    r"(?:#[^?]*)?(?:\?(?P<query>.*))?",
    re.DOTALL | re.IGNORECASE,
)
_ADDRESS = re.compile(r"(?:\[([^\]]+)\]|([^:\[\]]*))(?::([^:]*))?")
_KEYWORD = re.compile(
    r"\s*(\w+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'(?!\S)|((?:[^'\s\\]|\\.)(?:[^\s\\]|\\.)*|(?!\S)))", re.DOTALL
)
_DEFAULT_PORT = "5432"


def parse_connection_string(text: str, values: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters that are not empty, with ``values`` for placeholders such as ``{{password}}``.

    Raises InvalidRequest, whose message never contains the password.
    """

    def filled(template: str, encode: Callable[[str], str] = str) -> str:
        return re.sub(
            r"\{\{(\w+)\}\}", lambda match: encode(values[match[1]]) if match[1] in values else match[0], template
        )

    text = text.lstrip().rstrip("\r\n")  # A Kubernetes Secret made from a file keeps its final newline.
    if "://" in text.partition("=")[0] or "=" not in text:
        params = _parse_url(filled(text, lambda value: quote(value, safe="")))
    else:
        params = {name: filled(value) for name, value in _parse_keywords(text).items()}
    if "database" in params:  # as in Go
        params.setdefault("dbname", params.pop("database"))
    if params.pop("ssl", "") == "true":  # as in Java
        params.setdefault("sslmode", "require")
    return {name: value for name, value in params.items() if value}


def _parse_url(text: str) -> dict[str, str]:
    url = _URL.fullmatch(text)
    if url is None:
        raise invalid_url("must be postgres://USER:PASSWORD@HOST/DB or host=HOST user=USER password=PASSWORD dbname=DB")
    user, _, password = (url["credentials"] or "").partition(":")
    hosts, ports = zip(*map(_split_address, url["hosts"].split(",")), strict=True)
    parts = {"user": user, "password": password, "host": ",".join(hosts), "dbname": url["dbname"] or ""}
    if any(ports):
        parts["port"] = ",".join(ports)
    try:
        query = parse_qsl(url["query"] or "", strict_parsing=bool(url["query"]))
    except ValueError:
        raise invalid_url("the part after the ? must consist of NAME=VALUE pairs, separated by &") from None
    return {name: unquote(value) for name, value in parts.items() if value} | dict(query)


def _parse_keywords(text: str) -> dict[str, str]:
    params, position = {}, 0
    while text[position:].strip():
        match = _KEYWORD.match(text, position)
        if match is None:
            raise invalid_url(
                "must consist of NAME=VALUE pairs, separated by spaces; values with spaces need quotes: 'a b'"
            )
        params[match[1]] = re.sub(r"\\(.)", r"\1", match[2] or match[3] or "", flags=re.DOTALL)
        position = match.end()
    return params


def _split_address(address: str) -> tuple[str, str]:
    """Split ``host:port`` or ``[host]:port``. The port is "" if there is none, as in a path or a bare IPv6 address."""
    match = None if address.startswith("/") else _ADDRESS.fullmatch(address)
    return (match[1] or match[2], match[3] or "") if match else (address, "")


def hosts_and_ports(params: Mapping[str, str]) -> list[tuple[str, int]]:
    """Return the hosts in the order to try. A host can be a socket's directory, or "" for the default socket.

    Raises InvalidRequest.
    """
    hosts, ports = params.get("host", "").split(","), params.get("port", "").split(",")
    if len(ports) == 1:
        ports *= len(hosts)
    if len(ports) != len(hosts):
        raise invalid_url(f"it has {len(ports)} ports for {len(hosts)} hosts")
    result = []
    for address, listed_port in zip(hosts, ports, strict=True):
        host, own_port = _split_address(address)  # libpq has no ``host=db:5433``, but asyncpg's users write it
        port = own_port or listed_port.strip() or _DEFAULT_PORT
        # The message omits the value: after an unescaped "/" in a password, the first part of it looks like a port.
        if not re.fullmatch(r"[0-9]{1,5}", port) or int(port) > 65535:
            raise invalid_url("the port must be 0-65535, and a / in the password must be written as %2F")
        result.append((host, int(port)))
    return result


def with_defaults(params: Mapping[str, str], *, restricted: bool = False) -> dict[str, str]:
    """Add the parameters of the service file and the environment. Raises InvalidRequest.

    ``restricted`` ignores PGSERVICE and PGOPTIONS, whose settings would be sent to a host that the caller chooses.
    """
    merged = {name: value for name, variable in _VARIABLES.items() if (value := os.environ.get(variable))}
    if restricted:
        merged = {name: value for name, value in merged.items() if name not in ("service", "options")}
    if os.environ.get("PGREQUIRESSL", "").startswith("1"):
        merged.setdefault("sslmode", "require")
    if "options" in merged and "options" not in params:
        _log.warning("PGOPTIONS applies to the connection_url: unset it if it is meant for another application")
    if "service" in params:
        merged |= _read_service(params["service"])
    elif "service" in merged:
        try:
            merged |= _read_service(merged["service"])
        except InvalidRequest as error:  # the server may have inherited the variable, but not the user's service file
            _log.warning("PGSERVICE is ignored: %s", error)
        else:
            _log.warning("PGSERVICE applies to the connection_url: unset it if it is meant for another application")
    merged |= params
    merged.pop("service", None)
    return merged


def _read_service(name: str) -> dict[str, str]:
    paths = [os.environ.get("PGSERVICEFILE") or os.path.expanduser("~/.pg_service.conf")]
    if directory := os.environ.get("PGSYSCONFDIR"):
        paths.append(os.path.join(directory, "pg_service.conf"))
    for path in paths:
        services = configparser.ConfigParser(interpolation=None, strict=False, delimiters="=")
        try:
            services.read(path)
        except configparser.Error, UnicodeError:  # the error would quote a line, which can have a password
            raise invalid_url(f"the service file {path} is not valid") from None
        if services.has_section(name):
            return {key: value for key, value in services[name].items() if value}
    raise invalid_url(f"the service {name!r} is not defined in {' or '.join(paths)}")


def invalid_url(reason: str) -> InvalidRequest:
    return InvalidRequest(f"connection_url: {reason}")

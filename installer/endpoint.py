"""How clients reach the server: its public address, and what provides TLS there."""

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from ..cli import terminal
from ..cli.errors import CommandError
from ..cli.flags import Flags
from ..common.errors import InvalidRequest
from . import external_certificate, proxy
from .external_certificate import CertificateFiles
from .proxy import ProxyListeners
from .site import Site, authority, check_name, load_config

_TLS_FLAGS = ("private-ca", "proxy", "tls-cert-file")


class Endpoint(NamedTuple):
    """``url`` is the public address, and ``port`` the listener's. Without ``certificate`` and ``behind_proxy``, the
    server obtains its own certificate.
    """

    url: str
    port: int
    certificate: CertificateFiles | None = None
    behind_proxy: bool = False
    proxy_listeners: ProxyListeners = ProxyListeners()

    @classmethod
    def from_config(cls, site: Site) -> Endpoint:
        """Read the endpoint of an existing server. Raises CommandError."""
        config = load_config(site)
        listener, files = config.listeners[0], None
        if listener.tls_cert_file and not listener.tls_disable and not listener.tls_acme_domains:
            files = external_certificate.source_of(
                site, CertificateFiles(listener.tls_cert_file, listener.tls_key_file)
            )
        port = listener.address.rpartition(":")[2]
        url = config.api_addr.rstrip("/") or site.address
        further = ProxyListeners.from_config(site.config_file.read_text(errors="replace"))
        return cls(url, int(port) if port.isdecimal() else site.port, files, listener.tls_disable, further)

    @classmethod
    def from_metadata(cls, url: str, metadata: Mapping[str, str], default_port: int) -> Endpoint:
        """Reverse ``metadata``. It is empty or arbitrary if the address was set through the API."""
        port = metadata.get("port") or str(urlsplit(url).port)
        is_usable = port.isdecimal() and len(port) < 6 and 1024 <= int(port) < 65535
        files = CertificateFiles(metadata.get("tls_cert_file", ""), metadata.get("tls_key_file", ""))
        endpoint = cls(url, int(port) if is_usable else default_port, files if all(files) else None)
        if "proxy" not in metadata:
            return endpoint
        return endpoint._replace(behind_proxy=True, proxy_listeners=ProxyListeners.from_metadata(metadata))

    @property
    def metadata(self) -> dict[str, str]:
        """What is stored with the public address, so that a restore can write the same listener."""
        files = self.certificate._asdict() if self.certificate else {}
        behind_proxy = {"proxy": "true", **self.proxy_listeners.metadata} if self.behind_proxy else {}
        return {"port": str(self.port), **files, **behind_proxy}

    @property
    def host(self) -> str:
        return urlsplit(self.url).hostname or ""

    @property
    def uses_own_ca(self) -> bool:
        return not self.certificate and not self.behind_proxy

    def describe(self) -> str:
        if self.behind_proxy:
            return f"{self.url}, behind a reverse proxy that forwards to {self.proxy_listeners.describe(self.port)}"
        if self.certificate:
            return f"{self.url}, with the certificate in {self.certificate.tls_cert_file}"
        return f"{self.url}, with a self-issued certificate"

    def with_flags(self, flags: Flags, *, is_new: bool) -> Endpoint:
        """Apply the flags, of which ``-name`` and ``-port`` are only for a new machine. Raises CommandError."""
        name = requested_name(flags, is_new=is_new).lower()
        port = flags.get_int("port") if is_new and flags.is_set("port") and flags.get_int("port") else self.port
        if proxy_url := flags.get_string("proxy"):
            further = self.proxy_listeners.with_flags(flags, port)
            return Endpoint(_parse_proxy_url(proxy_url), port, behind_proxy=True, proxy_listeners=further)
        if self.behind_proxy and not selects_tls(flags):
            url = urlsplit(self.url)
            return self._replace(url=url._replace(netloc=authority(name or self.host, url.port)).geturl(), port=port)
        files = None if flags.get_bool("private-ca") else self.certificate
        if flags.get_string("tls-cert-file"):
            # Symbolic links stay unresolved, because certbot points them to new files at each renewal.
            paths = (Path(flags.get_string(flag)).expanduser().absolute() for flag in ("tls-cert-file", "tls-key-file"))
            files = CertificateFiles(*map(str, paths))
            if warning := files.chain_warning():
                terminal.warn(f"WARNING! {warning}")
        host = files.choose_host(name, self.host) if files else name or self.host
        is_same = (host, port) == (self.host, self.port) and not self.behind_proxy
        return Endpoint(self.url if is_same else f"https://{authority(host, port)}", port, files)


def check_flags(flags: Flags) -> None:
    """Raise CommandError if the flags for the address contradict each other."""
    if bool(flags.get_string("tls-cert-file")) != bool(flags.get_string("tls-key-file")):
        raise CommandError("-tls-cert-file and -tls-key-file must be set together", 1)
    if len(_tls_flags(flags)) > 1:
        raise CommandError("Use only one of -tls-cert-file, -proxy and -private-ca", 1)
    if flags.get_string("proxy") and flags.get_string("new-name"):
        raise CommandError("-proxy already sets the host name: omit -new-name", 1)
    if not flags.get_string("proxy") and any(map(flags.is_set, proxy.FLAGS)):
        raise CommandError("-proxy-container and -login-listener need -proxy=URL", 1)


def selects_tls(flags: Flags) -> bool:
    """Return whether the flags choose what provides TLS."""
    return bool(_tls_flags(flags))


def _tls_flags(flags: Flags) -> list[str]:
    return [flag for flag in _TLS_FLAGS if flags.get_string(flag) or flags.get_bool(flag)]


def requested_name(flags: Flags, *, is_new: bool) -> str:
    """Return the host that the flags choose for the public address, or "". Raises CommandError if it is invalid."""
    if new_name := flags.get_string("new-name"):
        return check_name("new-name", new_name)
    return next(iter(flags.get_strings("name")), "") if is_new else ""


def _parse_proxy_url(text: str) -> str:
    from ..server.config.public_address import parse_url, path_warning

    try:
        url = parse_url(text)
    except InvalidRequest:
        url = ""
    if not url.startswith("https://"):
        raise CommandError("-proxy must be the HTTPS URL that users open, such as https://caveau.example.com", 1)
    if warning := path_warning(url):
        terminal.warn(f"WARNING! -proxy {warning}")
    return url

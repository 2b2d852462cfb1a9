"""The responses, addresses and reports that ``user``, ``group`` and ``machine`` have in common."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import quote, urlsplit

from ..common.text import printable
from . import terminal
from .errors import CommandError
from .http.client import Client, ClientError
from .invocation import Invocation

INVITATION_PAGE = "/ui/#/invitation/"
EXIT_INCOMPLETE = 3


def print_removal(run: Invocation, report: dict[str, Any], verb: str, pronoun: str) -> int:
    """Print what offboarding has and has not revoked, and which secrets to rotate. Returns the exit code."""
    run.print_once(lambda: _print_report(run, report, verb, pronoun) if run.is_table else run.print_data(report))
    return EXIT_INCOMPLETE if report["not_revoked"] else 0


def _print_report(run: Invocation, report: dict[str, Any], verb: str, pronoun: str) -> int:
    run.echo(
        f"{verb} {report['name']}. Revoked sessions: {report['revoked_sessions']}. "
        f"Revoked leases: {report['revoked_leases']}."
    )
    for section in report_sections(report, pronoun):
        run.echo(f"\n{section}")
    return 0


def report_sections(report: dict[str, Any], pronoun: str) -> list[str]:
    items = report.get("not_revoked", ())
    sections = {
        "Disabled webhooks": report.get("disabled_webhooks"),
        "Not revoked": [f"{item['kind']} {item['name']}".strip() + f": {item['reason']}" for item in items],
        "Left in other systems": report.get("leftovers"),
        f"Rotate these secrets, which {pronoun} could read": report.get("readable_secrets"),
    }
    return ["\n  ".join([f"{heading}:", *map(printable, lines)]) for heading, lines in sections.items() if lines]


def extract_data(run: Invocation, response: dict[str, Any] | None) -> dict[str, Any]:
    """Print a response's warnings and notice, and return its data. A wrapped one is printed and stops the command."""
    if response and response.get("wrap_info"):
        raise CommandError("", run.print_secret(response))
    run.print_warnings(response)
    data: dict[str, Any] = (response or {}).get("data") or {}
    if data.get("notice") and run.is_table:
        terminal.warn(printable(data["notice"]))
    return data


def client_without_wrapping(run: Invocation) -> Client:
    """Return the client for lookups that precede a command's request. -wrap-ttl does not apply to them."""
    headers = run.client.settings.headers
    return run.client.with_settings(headers={name: headers[name] for name in headers if name != "X-Vault-Wrap-TTL"})


def link_base(run: Invocation) -> str:
    """Return the public address. Without one, use this command's address, or ``api_addr`` if only that is not local."""
    server: dict[str, Any] = {}
    with suppress(ClientError):  # the invitation is shown only once, so a failure here must not lose it
        server = client_without_wrapping(run).request_data("GET", "sys/internal/ui/address")
    own = run.client.settings.address
    urls = [str(url) for url in (f"{own.text}{own.prefix}", server.get("api_addr")) if url]
    return str(server.get("address") or min(urls, key=is_local)).rstrip("/")


def invitation_link(run: Invocation, user: dict[str, Any]) -> str:
    """Return the link for the invitation in the response about a new user or a password reset."""
    fragment = f"{user['invitation']['token']}/{quote(user['namespace'])}".rstrip("/")
    return f"{link_base(run)}{INVITATION_PAGE}{fragment}"


def is_local(url: str) -> bool:
    from ..framework.trials import is_loopback  # the framework is slow to import

    return is_loopback(url) or not url.startswith("http") or urlsplit(url).hostname in ("0.0.0.0", "::")  # noqa: S104


def format_names(names: Iterable[str]) -> str:
    return ", ".join(map(printable, names)) or "none"


def format_grants(grants: Mapping[str, str] | None) -> str:
    return "unknown" if grants is None else format_names(f"{path} ({level})" for path, level in grants.items())

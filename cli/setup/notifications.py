"""``caveau setup -notify``: asks for an Apprise URL, tests it, and adds it to the configuration."""

from __future__ import annotations

import os
import re
import socket
import sys

from ...framework.host.paths import exists
from ..errors import CommandError
from ..invocation import Invocation
from . import configuration
from .site import Site, load_config

URLS_VARIABLE = "CAVEAU_NOTIFY_URLS"
_OPENING_QUOTES, _CLOSING_QUOTES = "\"'`<\u201c\u2018", "\"'`>\u201d\u2019"
_PROMPT = (
    "\nEnter an Apprise URL, such as ntfys://ntfy.sh/TOPIC or mailtos://USER:PASSWORD@example.com.\n"
    "All services: https://appriseit.com/services/\nURL (will be hidden): "
)


def try_environment(run: Invocation) -> int:
    """Send a test to the URLs in the environment. That is how a container gets them, so there is nothing to store."""
    if not (urls := os.environ[URLS_VARIABLE].strip()):
        raise CommandError(f"{URLS_VARIABLE} is empty: set it to an Apprise URL, and create the container again", 1)
    if not run.flags.get_bool("dry-run"):
        _send_test(urls)
    return 0


def check_config(site: Site) -> None:
    """Raise CommandError if the configuration has a ``notify`` block that would not use the stored URL."""
    if exists(site.config_file) and _has_block(site) and _reference(site) not in load_config(site).notify.urls:
        raise CommandError(
            f'{site.config_file} has its own notify block: add "{_reference(site)}" to its urls, or remove it', 1
        )


def ask_url(run: Invocation) -> str:
    """Read a URL from a prompt or standard input, and return it after a successful test. Raises CommandError."""
    url = parse_pasted_url(run.prompt(_PROMPT, lambda reason: reason) if sys.stdin.isatty() else sys.stdin.readline())
    _send_test(url)
    return url


def parse_pasted_url(text: str) -> str:
    """Return the URL without the quotes around it. Raises CommandError if other text precedes it.

    Apprise would skip that text, and take a closing quote for a part of the topic or address.
    """
    url = text.strip()
    if (url[:1], url[-1:]) in zip(_OPENING_QUOTES, _CLOSING_QUOTES, strict=True):
        url = url[1:-1]
    if not re.match(r"(?!file:)\w+://", url):
        raise CommandError("-notify needs an Apprise URL, such as ntfys://ntfy.sh/TOPIC. Nothing was changed.", 1)
    return url


def store(site: Site, url: str) -> None:
    """Replace the stored URL, and make the configuration refer to it."""
    configuration.write_secret(site, site.notify_urls, f"{url}\n")
    if not _has_block(site):
        block = f"notify {{\n  urls = [{configuration.quote_hcl(_reference(site))}]\n}}\n"
        text = f"{site.config_file.read_text()}\n# The file has one Apprise URL on each line.\n{block}"
        configuration.write_secret(site, site.config_file, text)


def _reference(site: Site) -> str:
    return f"file://{site.notify_urls}"


def _has_block(site: Site) -> bool:
    from ...framework.formats.hcl import parse

    load_config(site)  # reports a syntax error
    return any(item.key.lower() == "notify" for item in parse(site.config_file.read_text()).items)


def _send_test(url: str) -> None:
    import asyncio

    from ...server.process.notifications.delivery import deliver
    from ...server.process.notifications.message import Message

    body = f"This is a test from Caveau on {socket.gethostname()}. It will report its problems here."
    if error := asyncio.run(deliver([url], Message("Caveau: test notification", body, "info"))).error:
        raise CommandError(f"The test message could not be sent, and nothing was changed. {error}", 1)
    print("A test message was sent.", flush=True)

"""``caveau setup -notify``: asks for an Apprise URL and a heartbeat URL, tests them, and stores them."""

import os
import re
import socket
import sys
from typing import NamedTuple

from ..cli import terminal
from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from ..common.host.paths import exists
from . import configuration
from .site import Site, load_config

URLS_VARIABLE = "CAVEAU_NOTIFY_URLS"
_OPENING_QUOTES, _CLOSING_QUOTES = "\"'`<\u201c\u2018", "\"'`>\u201d\u2019"
_PROMPT = (
    "\nEnter an Apprise URL, such as ntfys://ntfy.sh/TOPIC or mailtos://USER:PASSWORD@example.com.\n"
    "All services: https://appriseit.com/services/\n{keep}URL (will be hidden): "
)
_HEARTBEAT_PROMPT = (
    "\nA server that is down cannot send a message. A monitor such as healthchecks.io or Uptime Kuma can, when the\n"
    "server stops requesting its URL every minute. Enter that URL, or press Enter to {skip}.\n"
    "Heartbeat URL (will be hidden): "
)


class Urls(NamedTuple):
    """An empty URL leaves the current one unchanged."""

    apprise: str
    heartbeat: str


def try_environment(run: Invocation) -> int:
    """Send a test to the URLs in the environment. That is how a container gets them, so there is nothing to store."""
    if not (urls := os.environ[URLS_VARIABLE].strip()):
        raise CommandError(f"{URLS_VARIABLE} is empty: set it to an Apprise URL, and create the container again", 1)
    if not run.flags.get_bool("dry-run"):
        _send_test(urls)
    return 0


def check_can_ask_heartbeat(run: Invocation) -> None:
    """Raise CommandError if ``-heartbeat`` would have no effect."""
    if not run.flags.get_bool("notify"):
        raise CommandError("-heartbeat needs -notify", 1)
    if URLS_VARIABLE in os.environ:
        raise CommandError(f"-heartbeat does not apply with {URLS_VARIABLE}: set CAVEAU_HEARTBEAT_URL instead", 1)
    if not (sys.stdin.isatty() or run.flags.get_bool("dry-run")):
        raise CommandError("-heartbeat needs a terminal. In a script, set heartbeat_url in the notify block", 1)


def check_config(site: Site) -> None:
    """Raise CommandError if the configuration has a ``notify`` block that would not use the stored URL."""
    if exists(site.config_file) and _has_block(site) and _reference(site) not in load_config(site).notify.urls:
        raise CommandError(
            f'{site.config_file} has its own notify block: add "{_reference(site)}" to its urls, or remove it', 1
        )


def advice(site: Site) -> str:
    """Return a paragraph on what the owner will not be notified of, or ""."""
    notify, command = load_config(site).notify, f"{'sudo ' * site.system}caveau setup -notify -heartbeat"
    if not notify.urls:
        return f"Notifications are off on this machine. To be told about problems, run: {command}"
    if not notify.heartbeat_url:
        return (
            f'There is no heartbeat, so you will not be told if the server is down. To add one, run "{command}" in a '
            f"terminal, or set heartbeat_url in the notify block of {site.config_file}."
        )
    return ""


def ask_urls(run: Invocation, site: Site) -> Urls:
    """Read the URLs from prompts or standard input, and return them after a successful test. Raises CommandError."""
    if not sys.stdin.isatty():  # a script may keep the pipe open, so reading a second line could block forever
        _send_test(url := parse_pasted_url(sys.stdin.readline()))
        return Urls(url, "")
    keep = "Press Enter to keep the current one.\n" if exists(site.notify_urls) else ""
    text = run.prompt(_PROMPT.format(keep=keep), lambda reason: reason)
    url = "" if keep and not text.strip() else parse_pasted_url(text)
    _send_test(url or _reference(site))
    # This needs a flag, because a script under ``ssh -t`` or ``expect`` would wait forever at an unexpected prompt.
    return Urls(url, _ask_heartbeat_url(run, site) if run.flags.get_bool("heartbeat") else "")


def _ask_heartbeat_url(run: Invocation, site: Site) -> str:
    skip = "keep the current one" if exists(site.config_file) and load_config(site).notify.heartbeat_url else "skip it"
    while url := _unquote(run.prompt(_HEARTBEAT_PROMPT.format(skip=skip), lambda reason: reason)):
        if not (error := _try_heartbeat(url)):
            print("A heartbeat was sent.", flush=True)
            break
        terminal.warn(f"This URL does not work: {error}")
    return url


def _try_heartbeat(url: str) -> str:
    """Return why a heartbeat fails, without the URL, or ""."""
    import asyncio

    from ..server.config.values import SECRET_URL
    from ..server.notifications.heartbeat import send_heartbeat

    try:
        SECRET_URL.parse(url)
    except ValueError as error:
        return str(error)
    return asyncio.run(send_heartbeat(url))


def _unquote(text: str) -> str:
    text = text.strip()
    return text[1:-1] if (text[:1], text[-1:]) in zip(_OPENING_QUOTES, _CLOSING_QUOTES, strict=True) else text


def parse_pasted_url(text: str) -> str:
    """Return the URL without the quotes around it. Raises CommandError if other text precedes it.

    Apprise would skip that text, and take a closing quote for a part of the topic or address.
    """
    url = _unquote(text)
    if not re.match(r"(?!file:)\w+://", url):
        raise CommandError("-notify needs an Apprise URL, such as ntfys://ntfy.sh/TOPIC. Nothing was changed.", 1)
    return url


def store(site: Site, urls: Urls) -> None:
    """Replace the stored URLs, and make the configuration refer to them. Raises CommandError and OSError."""
    if urls.apprise:
        configuration.write_secret(site, site.notify_urls, f"{urls.apprise}\n")
    if not _has_block(site):
        block = f"notify {{\n  urls = [{configuration.quote_hcl(_reference(site))}]\n}}\n"
        text = f"{site.config_file.read_text()}\n# The file has one Apprise URL on each line.\n{block}"
        configuration.write_secret(site, site.config_file, text)
    if urls.heartbeat:
        configuration.write_secret(site, site.config_file, _with_heartbeat(site, urls.heartbeat))


def _with_heartbeat(site: Site, url: str) -> str:
    """Return the text of the configuration, which has a ``notify`` block, with this heartbeat URL."""
    from ..common.formats.hcl import Block, parse

    text, directive = site.config_file.read_text(), f"heartbeat_url = {configuration.quote_hcl(url)}"
    block = next(item for item in parse(text).items if item.key.lower() == "notify")
    items = block.value.items if isinstance(block.value, Block) else ()
    if old := next((item for item in items if item.key.lower() == "heartbeat_url"), None):
        line, pattern, replacement = old.line, r'heartbeat_url\s*=\s*"[^"]*"', directive
    else:
        line, pattern, replacement = block.line, r"notify\s*\{", f"notify {{\n  {directive}"
    lines = text.split("\n")
    lines[line - 1], count = re.subn(pattern, lambda _: replacement, lines[line - 1], count=1)
    if not count:
        raise CommandError(f"Cannot edit line {line} of {site.config_file}: set heartbeat_url there yourself", 1)
    return "\n".join(lines)


def _reference(site: Site) -> str:
    return f"file://{site.notify_urls}"


def _has_block(site: Site) -> bool:
    from ..common.formats.hcl import parse

    load_config(site)  # reports a syntax error
    return any(item.key.lower() == "notify" for item in parse(site.config_file.read_text()).items)


def _send_test(url: str) -> None:
    import asyncio

    from ..server.notifications.delivery import deliver
    from ..server.notifications.message import Message

    body = f"This is a test from Caveau on {socket.gethostname()}. It will report its problems here."
    if error := asyncio.run(deliver([url], Message("Caveau: test notification", body, "info"))).error:
        raise CommandError(f"The test message could not be sent, and nothing was changed. {error}", 1)
    print("A test message was sent.", flush=True)

"""Real services that receive notifications."""

import email
import email.policy
import json
import urllib.request

import pytest
from aiosmtpd.controller import Controller
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find

SECRET = "s3cret-in-url"


class Mailbox:
    """An SMTP server. ``messages`` has the text of each e-mail."""

    def __init__(self):
        self.messages, self.is_full, self.port = [], False, free_port()
        self.url = f"mailto://127.0.0.1:{self.port}?from=caveau@example.org&to={SECRET}@example.org&format=text"

    async def handle_DATA(self, server, session, envelope):
        if self.is_full:
            return f"452 The mailbox of {SECRET} is full"
        parsed = email.message_from_bytes(envelope.content, policy=email.policy.default)
        self.messages.append(parsed.get_body(("plain",)).get_content().strip())
        return "250 OK"


@pytest.fixture
def mailbox():
    mailbox = Mailbox()
    controller = Controller(mailbox, hostname="127.0.0.1", port=mailbox.port, server_hostname="mail", ready_timeout=120)
    controller.start()
    yield mailbox
    controller.stop()


class Ntfy:
    def __init__(self, port):
        self.url = f"ntfy://127.0.0.1:{port}/{SECRET}?mode=private&cto=60&rto=60"  # Apprise waits only 4 seconds.
        self._topic = f"http://127.0.0.1:{port}/{SECRET}"

    @property
    def messages(self):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{self._topic}/json?poll=1") as response:
            return [json.loads(line)["message"] for line in response]


@pytest.fixture
def ntfy(tmp_path, request):
    """An ntfy server. An indirect parameter sets the access of anonymous clients."""
    port, config = free_port(), tmp_path / "ntfy/server.yml"
    config.parent.mkdir()
    # With its default cache in memory, ntfy returns 500 if a poll and a new message arrive together.
    config.write_text(
        f'listen-http: "127.0.0.1:{port}"\nvisitor-request-limit-exempt-hosts: "127.0.0.1"\n'
        f'cache-file: "{config.parent}/cache.db"\ncache-startup-queries: "pragma journal_mode = WAL;"\n'
    )
    access = getattr(request, "param", "")
    flags = [f"--auth-file={config.parent}/users.db", f"--auth-default-access={access}"] if access else []
    with run_process([find("ntfy"), "serve", f"--config={config}", *flags], config.parent, port):
        yield Ntfy(port)

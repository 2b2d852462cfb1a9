"""``login -method=okta``: shows the Okta Verify number challenge while the login waits for the push."""

from __future__ import annotations

import secrets
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .http.client import Client, ClientError

_POLL_INTERVAL_SECONDS = 1.0


@contextmanager
def show_number_challenge(client: Client, mount: str, credentials: dict[str, Any]) -> Iterator[None]:
    """Add a nonce to ``credentials`` and, while the block runs, poll for the number challenge and print it."""
    nonce = credentials.setdefault("nonce", secrets.token_urlsafe(24))
    headers = {name: value for name, value in client.settings.headers.items() if name != "X-Vault-Wrap-TTL"}
    poll_client, finished = client.with_settings(headers=headers), threading.Event()

    def poll() -> None:
        while not finished.wait(_POLL_INTERVAL_SECONDS):
            try:
                response = poll_client.read(f"auth/{mount}/verify/{nonce}")
            except ClientError:
                continue
            if response and not finished.is_set():
                number = response["data"]["correct_answer"]
                print(f'In Okta Verify, tap the number "{number}"', file=sys.stderr, flush=True)
                return

    thread = threading.Thread(target=poll, daemon=True)
    if not client.settings.dry_run_format:
        thread.start()
    try:
        yield
    finally:
        finished.set()

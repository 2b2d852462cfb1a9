"""The process that runs Apprise. It reads a message as JSON on standard input, and prints an ``Outcome`` as JSON.

Without a ``body``, it only checks the URLs.
"""

import json
import os
import ssl
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ...common.text import decode_file_text
from .failure import Redirected, capture_failure

_FILE_SCHEME = "file://"


def _read_urls(entry: str) -> list[str]:
    """Return the lines of a ``file://``, without comments, or else the entry itself. Raises OSError and ValueError."""
    if not entry.startswith(_FILE_SCHEME):
        return [entry]
    lines = map(str.strip, decode_file_text(Path(entry.removeprefix(_FILE_SCHEME)).read_bytes()).splitlines())
    return [line for line in lines if line and not line.startswith("#")]


def _send(url: str, message: Mapping[str, str]) -> list[str]:
    """Return an error, or "" for success, for each service in ``url``. Apprise accepts several in one string."""
    if url.startswith(("/", "./")) and "://" not in url:
        return [f"it is a path, so it must start with {_FILE_SCHEME}"]
    from apprise import Apprise, AppriseAsset

    _reject_redirects_that_drop_the_message()
    services = Apprise(asset=AppriseAsset(app_id="Caveau", app_desc="Caveau", image_url_mask="", image_url_logo=""))
    results = [] if services.add(url) else ["it is not a valid Apprise URL, such as ntfys://ntfy.sh/TOPIC"]
    if "body" not in message:
        return results
    for service in services:
        with capture_failure() as failure:
            is_sent = Apprise(service).notify(message["body"], message["title"], message["type"], body_format="text")
        results.append("" if is_sent else f"{service.service_name} {failure.reason}")
    return results


def _reject_redirects_that_drop_the_message() -> None:
    """After most redirects, Requests repeats a POST as a GET without its body, and any web page then means success."""
    from requests import RequestException, Session

    def rebuild_method(_: Session, request: Any, response: Any) -> None:
        if request.body and response.status_code not in (307, 308):
            raise RequestException from Redirected()

    Session.rebuild_method = rebuild_method  # type: ignore[method-assign, assignment]


def _accept_cas_without_key_usage() -> None:
    """Turn off strict X.509 checks in this process, as in the server's own clients, because Apprise has no setting.

    They reject a CA that ``openssl req -x509`` has created. urllib3 reads the constant, and Apprise calls the function.
    """
    create_strict_context, strict = ssl.create_default_context, ssl.VERIFY_X509_STRICT

    def create_context(*arguments: Any, **options: Any) -> ssl.SSLContext:
        context = create_strict_context(*arguments, **options)
        context.verify_flags &= ~strict
        return context

    vars(ssl).update(create_default_context=create_context, VERIFY_X509_STRICT=ssl.VERIFY_DEFAULT)


def main() -> None:
    message = json.load(sys.stdin.buffer)
    # Like the server, trust the system's CAs and reach this machine without a proxy. Requests does neither by default.
    if system_cas := ssl.get_default_verify_paths().cafile:
        os.environ.setdefault("REQUESTS_CA_BUNDLE", system_cas)
    if (exceptions := os.environ.get("no_proxy") or os.environ.get("NO_PROXY", "")) != "*":
        os.environ["no_proxy"] = f"{exceptions},localhost,127.0.0.0/8,::1"
    urls, errors, is_delivered = [], [], False
    for entry in message["urls"]:
        try:
            urls += _read_urls(entry)
        except (OSError, ValueError) as error:
            errors.append(f"a file of URLs cannot be read: {getattr(error, 'strerror', 'it is not UTF-8')}")
    for number, url in enumerate(urls, 1):
        try:
            results = _send(url, message)
        except Exception as error:  # one broken service must not keep the message from the others
            results = [f"Apprise failed with {type(error).__name__}"]
        errors += [f"URL {number}: {result}" for result in results if result]
        is_delivered |= "" in results
    print(json.dumps([is_delivered, "; ".join(errors) or ("" if urls else "the file contains no URL")]))


if __name__ == "__main__":
    _accept_cas_without_key_usage()
    main()

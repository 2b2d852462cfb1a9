"""WSGI middleware that makes moto's IAM as strict as the real one.

It hides a new user from the first request about it, lists one item per page, refuses to delete users that still have
keys or groups, and can simulate throttling (docs.aws.amazon.com/IAM/latest/APIReference,
docs.aws.amazon.com/IAM/latest/UserGuide/troubleshoot.html#troubleshoot_general_eventual-consistency).
"""

import io
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any
from urllib.parse import parse_qsl
from xml.etree import ElementTree

from caveau.tests.auth.amazon import Aws

_STATUS = {400: "400 Bad Request", 404: "404 Not Found", 409: "409 Conflict", 503: "503 Service Unavailable"}


class StrictIam:
    """The middleware.

    ``seen`` records the actions received so far. Set ``refuse`` to inject errors: it takes an action and returns a
    status and an error code, or None.
    """

    def __init__(self, aws: Aws) -> None:
        self._app, self._iam = aws.web_server.app, aws.iam
        aws.web_server.app = self
        self._lists: dict[str, bytes] = {}
        self.reset()

    def reset(self) -> None:
        self.hides_new_users, self._new = True, set[str]()
        self.seen: list[str] = []
        self.asked: list[Mapping[str, str]] = []
        self.refuse: Callable[[str], tuple[int, str] | None] = lambda action: None

    def __call__(self, environ: dict[str, Any], start: Callable[..., Any]) -> Iterable[bytes]:
        body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        params = dict(parse_qsl(body.decode()))
        action, user = params.get("Action", ""), params.get("UserName", "")
        self.seen.append(action)
        self.asked.append(params)
        error = self.refuse(action) or self._find_error(action, user)
        if error:
            status, code = error
            text = f"<ErrorResponse><Error><Code>{code}</Code><Message>as IAM</Message></Error></ErrorResponse>"
            start(_STATUS[status], [("Content-Type", "text/xml")])
            return [text.encode()]
        if action == "CreateUser" and self.hides_new_users:
            self._new.add(user)
        if "Marker" in params:  # moto does not know our markers
            start("200 OK", [("Content-Type", "text/xml")])
            return [_paginate(self._lists[action], int(params["Marker"]))]
        start_args: list[Any] = []
        environ["wsgi.input"] = io.BytesIO(body)
        response = b"".join(self._app(environ, lambda *parts: start_args.extend(parts)))
        if action.startswith("List"):
            self._lists[action] = response
            response = _paginate(response, 0)
        start(start_args[0], [("Content-Type", "text/xml"), ("Content-Length", str(len(response)))])
        return [response]

    def _find_error(self, action: str, user: str) -> tuple[int, str] | None:
        """Return the status and error code that the real IAM would return and moto does not, if any."""
        if action != "CreateUser" and user in self._new:
            self._new.remove(user)
            return 404, "NoSuchEntity"
        if action == "DeleteUser" and user in self._iam.users:
            groups = [group for group in self._iam.groups.values() if self._iam.users[user] in group.users]
            if groups or self._iam.users[user].access_keys:
                return 409, "DeleteConflict"
        return None


def _paginate(response: bytes, number: int) -> bytes:
    """Return page ``number`` of a list response: a single item, with a marker for the next one."""
    root = ElementTree.fromstring(re.sub(rb'\sxmlns="[^"]*"', b"", response, count=1))
    result = next((child for child in root if child.tag.endswith("Result")), None)
    items = None if result is None else next((child for child in result if len(child)), None)
    if result is None or items is None:
        return response
    all_items = list(items)
    for item in all_items:
        if item is not all_items[number]:
            items.remove(item)
    for old in result.findall("IsTruncated") + result.findall("Marker"):
        result.remove(old)
    ElementTree.SubElement(result, "IsTruncated").text = "true" if number + 1 < len(all_items) else "false"
    if number + 1 < len(all_items):
        ElementTree.SubElement(result, "Marker").text = str(number + 1)
    return ElementTree.tostring(root)

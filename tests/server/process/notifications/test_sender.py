"""The process that runs Apprise."""

import io
import json
import os
from unittest.mock import patch

from caveau.server.process.notifications import sender


def test_an_exception_of_apprise_does_not_reveal_the_url(monkeypatch, capsys):
    url = "json://ann:hunter2@127.0.0.1/topic"
    message = json.dumps({"urls": [url], "title": "title", "body": "body", "type": "info"})
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(message.encode())))
    with patch.dict(os.environ), patch("apprise.Apprise.add", side_effect=ValueError(f"cannot parse {url}")):
        sender.main()
    assert json.loads(capsys.readouterr().out) == [False, "URL 1: Apprise failed with ValueError"]

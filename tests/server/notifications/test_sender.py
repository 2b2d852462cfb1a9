"""The process that runs Apprise."""

import io
import json
import os
from unittest.mock import patch

import pytest
from caveau.server.notifications import sender


def send(url, capsys):
    message = json.dumps({"urls": [url], "title": "title", "body": "body", "type": "info"})
    with patch.dict(os.environ), patch("sys.stdin", io.TextIOWrapper(io.BytesIO(message.encode()))):
        sender.main()
    return json.loads(capsys.readouterr().out)


def test_an_exception_of_apprise_does_not_reveal_the_url(capsys):
    url = "json://ann:hunter2@127.0.0.1/topic"
    with patch("apprise.Apprise.add", side_effect=ValueError(f"cannot parse {url}")):
        assert send(url, capsys) == [False, "URL 1: Apprise failed with ValueError"]


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # from the imports of Apprise's plugins
@pytest.mark.parametrize("ntfy", ["deny-all"], indirect=True)
def test_a_denial_by_ntfy_is_reported_with_its_status(ntfy, capsys):
    assert send(ntfy.url, capsys) == [False, "URL 1: ntfy returned status 403"]
    assert send(ntfy.url.replace("://", "://ann:wrong@"), capsys) == [False, "URL 1: ntfy returned status 401"]

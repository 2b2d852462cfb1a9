"""Bulk requests to Elasticsearch, and the handling of rejected documents. The responses are those of OpenSearch."""

from __future__ import annotations

import json

import pytest
from caveau.server.audit.batch import Documents, Refused

ENTRY = b'{"time":"2026-01-02T03:04:05.6Z","type":"request","request":{"data":{"ttl":"hmac-sha256:0"}}}\n'
MISFIT = {
    "type": "mapper_parsing_exception",
    "reason": "failed to parse field [request.data.ttl] of type [long]",
    "caused_by": {"type": "illegal_argument_exception", "reason": 'For input string: "hmac-sha256:0"'},
}


def bulk_answer(*statuses: int) -> bytes:
    items = [{"create": {"status": status} | ({"error": MISFIT} if status >= 300 else {})} for status in statuses]
    return json.dumps({"took": 1, "errors": max(statuses) >= 300, "items": items}).encode()


def documents(batch: Documents) -> list[dict]:
    lines = [json.loads(line) for line in batch.body().splitlines()]
    assert all(list(line) == ["create"] for line in lines[::2])
    return lines[1::2]


def test_a_document_is_what_data_streams_take():
    (document,) = documents(Documents([ENTRY]))
    assert document == json.loads(ENTRY) | {
        "@timestamp": "2026-01-02T03:04:05.6Z", "event": {"original": "", "reason": ""},
    }  # fmt: skip


@pytest.mark.parametrize("entry", [b'{"type":"request"}\n', b"{}\n", ENTRY])
def test_entries_that_do_not_fit_the_index_are_sent_as_text(entry):
    batch = Documents([b'{"a":1}\n', entry])
    assert not batch.accepted(bulk_answer(201, 400))  # No backoff is needed before the retry.
    (document,) = documents(batch)
    assert document["event"]["original"].encode() + b"\n" == entry
    assert document["event"]["reason"].endswith('type [long]: For input string: "hmac-sha256:0"')
    assert document["@timestamp"]
    batch.accepted(bulk_answer(201))
    assert not batch.left


def test_an_index_that_takes_no_text_either_is_an_error():
    batch = Documents([ENTRY])
    batch.accepted(bulk_answer(400))
    with pytest.raises(Refused, match="the collector rejects an entry: mapper_parsing_exception"):
        batch.accepted(bulk_answer(400))


def test_a_document_that_is_there_already_was_sent_twice():
    batch = Documents([ENTRY])
    ids = [json.loads(Documents([entry]).body().splitlines()[0]) for entry in (ENTRY, ENTRY, b"{}\n")]
    assert ids[0] == ids[1] != ids[2]
    batch.accepted(bulk_answer(409))
    assert not batch.left


@pytest.mark.parametrize("answer", [b"", b"<html>", b'{"errors": true}', b'{"errors": true, "items": []}', b"[]"])
def test_an_unclear_answer_does_not_count_as_success(answer):
    with pytest.raises(Refused, match="does not show which"):
        Documents([ENTRY]).accepted(answer)

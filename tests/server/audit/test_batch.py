"""Bulk requests to Elasticsearch, and the handling of rejected documents. The responses are those of OpenSearch."""

import json

import pytest
from caveau.server.audit.batch import ElasticsearchBatch, EntryRejected

ENTRY = b'{"time":"2026-01-02T03:04:05.6Z","type":"request","request":{"data":{"ttl":"hmac-sha256:0"}}}\n'
MAPPING_ERROR = {
    "type": "mapper_parsing_exception",
    "reason": "failed to parse field [request.data.ttl] of type [long]",
    "caused_by": {"type": "illegal_argument_exception", "reason": 'For input string: "hmac-sha256:0"'},
}


def bulk_response(*statuses: int) -> bytes:
    items = [
        {"create": {"status": status} | ({"error": MAPPING_ERROR} if status >= 300 else {})} for status in statuses
    ]
    return json.dumps({"took": 1, "errors": max(statuses) >= 300, "items": items}).encode()


def documents(batch: ElasticsearchBatch) -> list[dict]:
    lines = [json.loads(line) for line in batch.body().splitlines()]
    assert all(list(line) == ["create"] for line in lines[::2])
    return lines[1::2]


def test_a_document_has_the_format_of_data_streams():
    (document,) = documents(ElasticsearchBatch([ENTRY]))
    assert document == json.loads(ENTRY) | {
        "@timestamp": "2026-01-02T03:04:05.6Z", "event": {"original": "", "reason": ""},
    }  # fmt: skip


@pytest.mark.parametrize("entry", [b'{"type":"request"}\n', b"{}\n", ENTRY])
def test_entries_that_do_not_fit_the_index_are_sent_as_text(entry):
    batch = ElasticsearchBatch([b'{"a":1}\n', entry])
    assert not batch.handle_response(bulk_response(201, 400))  # No backoff is needed before the retry.
    (document,) = documents(batch)
    assert document["event"]["original"].encode() + b"\n" == entry
    assert document["event"]["reason"].endswith('type [long]: For input string: "hmac-sha256:0"')
    assert document["@timestamp"]
    batch.handle_response(bulk_response(201))
    assert not batch.pending


def test_an_index_that_also_rejects_the_text_is_an_error():
    batch = ElasticsearchBatch([ENTRY])
    batch.handle_response(bulk_response(400))
    with pytest.raises(EntryRejected, match="the collector rejected an entry: mapper_parsing_exception"):
        batch.handle_response(bulk_response(400))


def test_a_duplicate_document_counts_as_delivered():
    batch = ElasticsearchBatch([ENTRY])
    ids = [json.loads(ElasticsearchBatch([entry]).body().splitlines()[0]) for entry in (ENTRY, ENTRY, b"{}\n")]
    assert ids[0] == ids[1] != ids[2]
    batch.handle_response(bulk_response(409))
    assert not batch.pending


@pytest.mark.parametrize("response", [b"", b"<html>", b'{"errors": true}', b'{"errors": true, "items": []}', b"[]"])
def test_an_unclear_response_does_not_count_as_success(response):
    with pytest.raises(EntryRejected, match="does not show which"):
        ElasticsearchBatch([ENTRY]).handle_response(response)

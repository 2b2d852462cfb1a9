"""Message definitions, checked against bytes that are written by hand."""

import subprocess
import sys
from collections.abc import Mapping, Sequence

import pytest
from caveau.framework.formats.protobuf import Message, Timestamp, field


class Sample(Message):
    name: str = field(1)
    number: int = field(2)
    tags: Sequence[str] = field(3)
    labels: Mapping[str, str] = field(4)
    created: Timestamp = field(5)
    deleted: Timestamp | None = field(6)


@pytest.mark.parametrize(
    ("name", "value", "serialized"),
    [
        ("name", "a\udcff", b"\x0a\x02a\xff"),  # not UTF-8
        ("number", -1, b"\x10" + b"\xff" * 9 + b"\x01"),
        ("tags", ("a", ""), b"\x1a\x01a\x1a\x00"),
        ("labels", {"\udcff": "b"}, b"\x22\x06\x0a\x01\xff\x12\x01b"),
    ],
)
def test_fields_have_the_standard_encoding(name, value, serialized):
    assert Sample(**{name: value}).encode() == serialized
    assert getattr(Sample.decode(serialized), name) == value


def test_absent_fields_have_their_zero_values():
    sample = Sample.decode(b"")
    assert (sample.name, sample.number, sample.tags, sample.labels) == ("", 0, (), {})
    assert (sample.created.seconds, sample.deleted) == (0, None)


def test_an_empty_message_differs_from_an_absent_one():
    assert Sample(deleted=Timestamp()).encode() == b"\x32\x00"
    assert Sample.decode(b"\x32\x00").deleted is not None


def test_unknown_fields_and_fields_of_another_wire_type_are_skipped():
    sample = Sample.decode(b"\x7a\x02\xff\xff" + b"\x08\x01" + b"\x10\x07")
    assert (sample.name, sample.number) == ("", 7)


@pytest.mark.parametrize(
    "serialized", [b"\x0a\x05a", b"\x10\xff", b"\x00\x00", b"\x0f", b"\x2a\x01\x08", b"\x7b" * 999]
)
def test_malformed_messages_are_rejected(serialized):
    with pytest.raises(ValueError, match="not a protocol buffer"):
        Sample.decode(serialized)


@pytest.mark.slow
def test_a_server_with_native_tokens_does_not_import_the_library():
    script = """
import asyncio, sys
from caveau.tests.server.harness import Server

async def main():
    server = await Server().start()
    for token_type in ("service", "batch"):
        await server.lookup(await server.token(["default"], type=token_type))
    await server.seal()

asyncio.run(main())
assert not {"google.protobuf", "h2"} & set(sys.modules)
"""
    subprocess.run([sys.executable, "-c", script], check=True)

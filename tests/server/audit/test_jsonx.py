"""Audit devices with the format ``jsonx``."""

import asyncio
from typing import Any
from xml.etree import ElementTree

import pytest
from caveau.common.errors import InvalidRequest


def parsed(line: bytes) -> dict[str, Any]:
    """Parse an entry as a consumer of Vault's JSONx format would."""
    assert line.count(b"\n") == 1
    return value(ElementTree.fromstring(b'<json:object xmlns:json="json">' + line + b"</json:object>"))


def value(element: ElementTree.Element) -> Any:
    text = element.text or ""
    match element.tag.removeprefix("{json}"):
        case "object":
            return {child.get("name", ""): value(child) for child in element}
        case "array":
            return [value(child) for child in element]
        case "boolean":
            return text == "true"
        case "number":
            return float(text) if "." in text or "e" in text else int(text)
        case "null":
            return None
        case "string":
            return text
    raise AssertionError(element.tag)


async def test_the_entries_have_the_same_fields_as_in_json(audited):
    await audited.enable("file", format="JSONx", log_raw="true")
    deep: Any = {}
    for _ in range(450):
        deep = {"a": deep}
    written = {
        "text": "<a b=\"c\" d='e'>&amp;\r\n\t ]]>é😀",
        "": "",
        "<&\"'\n": [1, -2.5, 2**70, True, False, None, [], {}, "x"],
        "deep": deep,
    }
    await audited.server.call("update", "kv-v2/data/a", {"data": written})
    xml = [parsed(line) for line in audited.memory.written[-2:]]
    assert [entry["type"] for entry in xml] == ["request", "response"]
    assert xml[0]["request"]["path"] == "kv-v2/data/a"
    assert xml[0]["request"]["data"]["data"] == written


async def test_characters_that_xml_forbids_are_replaced(audited):
    await audited.enable("file", format="jsonx", log_raw="true")
    await audited.server.call("update", "kv-v2/data/a", {"data": {"a\0": "\x1b[1m\uffff"}})
    assert parsed(audited.memory.written[-1])["request"]["data"]["data"] == {"a\ufffd": "\ufffd[1m\ufffd"}


async def test_values_are_hashed_and_filters_apply(audited):
    await audited.enable("file", format="jsonx", filter='path == "kv-v2/data/a"')
    await audited.server.call("update", "kv-v2/data/a", {"data": {"a": "secret-value"}})
    await audited.server.call("read", "sys/mounts")
    assert len(audited.memory.written) == 2
    assert b"secret-value" not in b"".join(audited.memory.written)


async def test_the_last_readers_are_looked_up_in_a_log_with_json(audited, tmp_path):
    files = {name: {"file_path": str(tmp_path / name), "format": name} for name in ("jsonx", "json")}
    await audited.server.call("update", "sys/audit/a", {"type": "file", "options": files["jsonx"]})
    with pytest.raises(InvalidRequest, match="writes JSON"):
        await audited.server.call("read", "sys/internal/audit/requests")
    await audited.server.call("update", "sys/audit/b", {"type": "file", "options": files["json"]})
    await audited.server.call("read", "sys/mounts")
    paths: list[str] = []
    async with asyncio.timeout(30):  # Only one of the devices is guaranteed to have written the entry so far.
        while "sys/mounts" not in paths:
            await asyncio.sleep(0.01)
            response = await audited.server.call("read", "sys/internal/audit/requests")
            paths = [request["path"] for request in response.data["requests"]]

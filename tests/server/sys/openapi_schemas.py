"""Checks responses against the schemas in the OpenAPI document."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

_TYPES = {"string": str, "integer": int, "number": (int, float), "boolean": bool, "array": list, "object": dict}


def schema_of(document: Mapping[str, Any], op: str, template: str, path: str) -> Mapping[str, Any]:
    """Return the response schema for a request to ``path``, whose route has this ``template``, or ``{}`` if there is
    none.
    """
    plain = re.sub(r"\{(\w+):\w+\}", r"{\1}", template)
    optional = path.rstrip("/").count("/") > re.sub(r"\[[^]]+\]", "", plain).rstrip("/").count("/")
    key = re.sub(r"[][]", "", plain) if optional else re.sub(r"\[[^]]+\]", "", plain)
    item = document["paths"].get(f"/{key.rstrip('/')}{'/' if op == 'list' else ''}", {})
    method = "post" if op == "update" else "get"
    for media in item.get(method, {}).get("responses", {}).get("200", {}).get("content", {}).values():
        schema: Mapping[str, Any] = document["components"]["schemas"][media["schema"]["$ref"].rpartition("/")[2]]
        return schema
    return {}


def schema_violations(schema: Mapping[str, Any], data: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each way in which the response data differs from the schema."""
    fields = schema.get("properties", {})
    if fields and not fields.keys() & data.keys():
        yield f"none of {sorted(fields)}"
    for name, value in data.items():
        type_ = fields.get(name, {}).get("type")
        if type_ and value is not None and not isinstance(value, _TYPES[type_]):
            yield f"{name} is no {type_}: {value!r}"

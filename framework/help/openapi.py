"""The OpenAPI 3.0.2 document of an engine, derived from its routes."""

import functools
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from ..engine import Engine
from ..params import Spec
from ..routes import METHODS, Route
from .operation_names import Names, shape_of, type_name

_METHODS = frozenset(METHODS.values())
_LIST_OPERATIONS: Final = ("list", "scan")
_LIST_SCHEMA: Final = {"type": "object", "properties": {"keys": {"type": "array", "items": {"type": "string"}}}}


def paths(
    engine: type[Engine], prefix: str, tag: str, only: Sequence[Route] = (), names: Names | None = None
) -> dict[str, Any]:
    """Return the OpenAPI path items of ``engine`` mounted at ``prefix``, which has a trailing but no leading slash.

    List paths end in a slash, as in Vault's document. With ``only``, just the items of those routes are
    returned. ``names`` supplies the operation IDs.
    """
    items: dict[str, Any] = {}
    kind: Any = engine  # mypy mistakes the class for an unhashable instance
    names, written = names or Names(), _written_fields(kind)
    for route in only or engine.routes:
        if route.hidden:
            continue
        for path in route.openapi_paths():
            captured = re.findall(r"\{(\w+)\}", path)
            full = "/" + (prefix + path).rstrip("/") + ("/" if route.op in _LIST_OPERATIONS else "")
            item = items.setdefault(full, _path_item(route, re.findall(r"\{(\w+)\}", prefix), captured))
            flags = {"unauthenticated": not route.auth, "sudo": route.sudo, "createSupported": route.exists}
            item |= {f"x-vault-{name}": True for name, applies in flags.items() if applies}
            operation = _add_operation(item, route, captured, tag)
            if "operationId" not in operation:
                relative, written_fields = full[1 + len(prefix) :], written.get(shape_of(path), _NO_FIELDS)
                operation["operationId"] = names.operation_id(route.op, relative, alone=written_fields.alone)
                field_types = names.responses.get((route.op, shape_of(relative)), {} if route.op != "read" else None)
                if field_types is None:
                    fields = written_fields.response_schemas(captured)
                else:
                    fields = {name: {"type": type_} for name, type_ in field_types.items()}
                _describe_response(operation, route, fields)
    return items


class _WrittenFields(NamedTuple):
    """The fields that a write to a path stores. ``alone`` means that the path supports no other operation."""

    fields: Sequence[Spec] = ()
    alone: bool = False

    def response_schemas(self, captured: Sequence[str]) -> dict[str, Any]:
        """Return the schemas of these fields in a read response, without path parameters and sensitive fields."""
        fields = [spec for spec in self.fields if spec.name not in captured and not spec.field.sensitive]
        return {name: _response_schema(spec) for spec in fields for name in spec.keys}


_NO_FIELDS: Final = _WrittenFields()


@functools.cache
def _written_fields(engine: type[Engine]) -> dict[str, _WrittenFields]:
    """Return the writable fields of an engine, keyed by path shape."""
    routes: defaultdict[str, dict[str, Route]] = defaultdict(dict)
    for route in engine.routes:
        for path in route.openapi_paths():
            routes[shape_of(path)].setdefault(route.op, route)
    by_shape = {}
    for shape, by_operation in routes.items():
        if (update := by_operation.get("update")) is not None:
            stores = update.writes and not update.params.open
            fields = tuple(
                spec for spec in update.params.specs.values() if stores and spec.field.response_type != "null"
            )
            by_shape[shape] = _WrittenFields(fields, alone=len(by_operation) == 1)
    return by_shape


def _describe_response(operation: dict[str, Any], route: Route, fields: Mapping[str, Any]) -> None:
    """Add the schema of a successful response to an operation: a key list, or an object with ``fields``."""
    if route.op in _LIST_OPERATIONS:
        schema: dict[str, Any] = {"$ref": "#/components/schemas/StandardListResponse"}
    elif fields:
        schema = {"type": "object", "properties": fields}
    else:
        return
    operation["responses"]["200"]["content"] = {"application/json": {"schema": schema}}


def _response_schema(spec: Spec) -> dict[str, Any]:
    """Return the schema of a field in a response, where durations are seconds, and times are seconds or strings."""
    described = {"description": spec.field.doc}
    if spec.field.response_type:
        return described if spec.field.response_type == "any" else {"type": spec.field.response_type, **described}
    if (format_ := spec.wire.schema.get("format")) in ("duration", "date-time"):
        return {"type": "integer", **described} if format_ == "duration" else described
    return {**spec.wire.schema, **described}


def _path_item(route: Route, mounts: list[str], captured: list[str]) -> dict[str, Any]:
    """Build an OpenAPI path item, with path parameters for the ``mounts`` and the ``captured`` segments."""
    item: dict[str, Any] = {"description": route.summary}
    specs = [(name, route.params.specs[name]) for name in captured]
    if mounts or specs:
        item["parameters"] = [
            *(_path_parameter(name, "Path that the engine is mounted at.", {"type": "string"}) for name in mounts),
            *(_path_parameter(name, spec.field.doc, spec.wire.schema) for name, spec in specs),
        ]
    return item


def _path_parameter(name: str, description: str, schema: Mapping[str, Any]) -> dict[str, Any]:
    return {"name": name, "in": "path", "required": True, "description": description, "schema": dict(schema)}


def _add_operation(item: dict[str, Any], route: Route, captured: list[str], tag: str) -> dict[str, Any]:
    """Add a route's operation to a path item, or merge it into the existing one, and return it."""
    method = METHODS[route.op]
    operation = item.get(method)
    if operation is None:
        operation = item[method] = {
            "summary": route.summary,
            "tags": [tag],
            "responses": {
                "200": {"description": "OK"},
                "204": {"description": "Success, without content"},
                "400": {"description": "Invalid request"},
                "403": {"description": "Permission denied"},
                "404": {"description": "Not found"},
            },
        }
        if route.description:
            operation["description"] = route.description
        if route.op == "delete" and route.loses != "data":
            operation["x-caveau-loses"] = route.loses
    fields = [s for s in route.params.specs.values() if s.name not in captured]
    if method in ("post", "patch"):
        if fields or route.params.open:
            media = "application/merge-patch+json" if method == "patch" else "application/json"
            operation["requestBody"] = {"content": {media: {"schema": _body_schema(fields)}}}
        return operation
    query = operation.setdefault("parameters", [])
    present = {parameter["name"] for parameter in query}
    extra = [
        {"name": spec.key, "in": "query", "schema": _schema(spec), "description": spec.field.doc}
        for spec in fields if not spec.field.path
    ]  # fmt: skip
    if route.op in _LIST_OPERATIONS:
        flag = {"type": "string", "enum": ["true"]}
        extra.insert(
            0, {"name": route.op, "in": "query", "schema": flag, "description": f"Must be true to {route.op}."}
        )
    query += [parameter for parameter in extra if parameter["name"] not in present]
    return operation


def _schema(spec: Spec) -> dict[str, Any]:
    """Return the JSON schema of a request field, including its choices and default."""
    schema = dict(spec.wire.schema)
    if spec.field.choices:
        schema["enum"] = list(spec.field.choices)
    default = spec.factory() if spec.factory else spec.default
    if isinstance(default, str | int | bool | tuple | list) and default not in ("", 0, (), []):
        schema["default"] = list(default) if isinstance(default, tuple) else default
    return schema


def _body_schema(fields: list[Spec]) -> dict[str, Any]:
    """Return the OpenAPI object schema of a request body with these parameters. Aliases appear as deprecated
    properties.
    """
    properties: dict[str, Any] = {}
    for spec in fields:
        schema = {**_schema(spec), "description": spec.field.doc}
        if spec.field.sensitive:
            schema["x-vault-displayAttrs"] = {"sensitive": True}
        if spec.field.form_required:
            schema["x-caveau-required"] = True
        if spec.field.form_choices:
            schema["x-caveau-choices"] = list(spec.field.form_choices)
        if spec.field.deprecated:
            schema["deprecated"] = True
        properties[spec.key] = schema
        properties |= {alias: schema | {"deprecated": True} for alias in spec.field.aliases}
    body: dict[str, Any] = {"type": "object", "properties": properties}
    if required := [s.key for s in fields if s.required]:
        body["required"] = required
    return body


def _deduplicate_operation_ids(items: dict[str, Any]) -> None:
    """Make operation IDs unique (OpenAPI 3.0.2, section 4.7.10), because two mounts of an engine share the same IDs."""
    seen: dict[str, int] = {}
    for _, item in sorted(items.items()):
        for method in [key for key in item if key in _METHODS]:
            operation = item[method]
            name = operation["operationId"]
            seen[name] = seen.get(name, 0) + 1
            if seen[name] > 1:
                operation["operationId"] = f"{name}-{seen[name]}"


def _extract_named_schemas(items: dict[str, Any]) -> dict[str, Any]:
    """Replace request and response schemas with named references for generated clients, and return them by name."""
    types: dict[str, Any] = {}
    for item in items.values():
        for operation in [item[method] for method in _METHODS & item.keys()]:
            response_content = operation["responses"].get("200", {}).get("content", {})
            for kind, content in (
                ("Request", operation.get("requestBody", {}).get("content", {})),
                ("Response", response_content),
            ):
                for media in content.values():
                    if "$ref" in media["schema"]:
                        types["StandardListResponse"] = _LIST_SCHEMA
                    else:
                        name = type_name(operation["operationId"], kind)
                        types[name], media["schema"] = media["schema"], {"$ref": f"#/components/schemas/{name}"}
    return dict(sorted(types.items()))


def mounted_paths(engine_document: Mapping[str, Any], prefix: str, kind: str) -> dict[str, Any]:
    """Return the path items of an engine's own document, adapted for a document that covers several mounts.

    ``prefix`` is as for ``paths``. ``kind`` is the engine type, which is prefixed to the operation IDs.
    """
    types = engine_document.get("components", {}).get("schemas", {})

    def copy(value: Any) -> Any:
        if isinstance(value, dict):
            name = str(value.get("$ref", "")).rpartition("/")[2]
            if name in types and name != "StandardListResponse":
                return types[name]
            return {key: f"{kind}-{child}" if key == "operationId" else copy(child) for key, child in value.items()}
        return [copy(child) for child in value] if isinstance(value, list) else value

    return {f"/{prefix}{path.lstrip('/')}": copy(item) for path, item in engine_document.get("paths", {}).items()}


def document(items: dict[str, Any], version: str) -> dict[str, Any]:
    """Build a complete OpenAPI document from path items, which are modified in place."""
    _deduplicate_operation_ids(items)
    types = _extract_named_schemas(items)
    return {
        "openapi": "3.0.2",
        "info": {
            "title": "Caveau API",
            "description": "HTTP API of a Vault-compatible secrets server. All API routes are prefixed with `/v1/`.",
            "version": version,
            "license": {"name": "Apache-2.0", "url": "https://www.apache.org/licenses/LICENSE-2.0"},
        },
        "paths": dict(sorted(items.items())),
        "components": {"schemas": types},
    }

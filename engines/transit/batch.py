"""Batches: many inputs in one request, each with its own result or error."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from time import perf_counter
from typing import Annotated, Any

from ...common.errors import InvalidRequest
from ...framework.formats.base64text import decode_input
from ...framework.messages import Response
from ...framework.params import Field, Params
from ...framework.wire import LIST, STRING, Wire, type_name

Item = Mapping[str, Any]
ItemHandler = Callable[[Item], dict[str, Any]]
"""Returns the result of one item, or raises InvalidRequest."""
ThreadRunner = Callable[..., Awaitable[Any]]
"""Runs slow work in a thread, off the event loop. See ``framework/concurrency/offload.py``."""

_TIME_SLICE_SECONDS = 0.005  # Yield to other requests after this long.
_BATCH = Wire("slice", {"type": "array", "items": {"type": "object"}}, LIST.parse, lambda: None)


def _batch_problem(raw: Any) -> str:
    if isinstance(raw, str):
        return "must be a list, and not JSON text"
    # Vault decodes the items for signing and for HMACs as maps of strings.
    items = [item for item in raw or () if isinstance(item, dict) and "input" in item and "signature" not in item]
    values = [value for item in items for value in item.values()]
    has_other_type = any(isinstance(value, bool | list | dict) for value in values)
    return "has an item with a boolean, a list or an object as a value" if has_other_type else ""


class BatchParams(Params):
    batch_input: Annotated[list[Any] | None, Field(
        "List of items to process in one batch, each an object of parameters. If set, the corresponding "
        "top-level parameters are ignored.",
        _BATCH, vault_check=_batch_problem,
    )] = None  # fmt: skip


class PartialParams(BatchParams):
    partial_failure_response_code: Annotated[int, Field(
        "HTTP status if only some items of a batch fail, instead of 400.",
    )] = 400  # fmt: skip


SIGNATURE_CONTEXT = "signature_context"
NO_SIGNATURE_CONTEXT = "Ed25519 keys sign without a context (RFC 8032)"


def text_field(item: Item, name: str) -> str:
    """Return a string field of a batch item, or "" if it is missing. Raises InvalidRequest if it is not convertible."""
    value = item.get(name, "")
    return value if type(value) is str else _parse_field(STRING, name, value)


def typed_field(item: Item, name: str, wire: Wire) -> Any:
    """Return a field of a batch item parsed as ``wire``, or its zero value if missing. Raises InvalidRequest."""
    return _parse_field(wire, name, item.get(name))


def item_input(item: Item, problem: str = "missing input") -> bytes:
    """Return the decoded ``input`` of a batch item. Raises InvalidRequest with the message ``problem`` if it is
    missing.
    """
    if item.get(SIGNATURE_CONTEXT):
        raise InvalidRequest(f"{SIGNATURE_CONTEXT} is not supported: {NO_SIGNATURE_CONTEXT}")
    if "input" not in item:
        raise InvalidRequest(problem)
    return decode_input(text_field(item, "input"))


def _parse_field(wire: Wire, name: str, value: Any) -> Any:
    """Convert the value of a batch item's field ``name`` to the parameter type ``wire``; None becomes that type's zero
    value. Raises InvalidRequest if it cannot be converted.
    """
    try:
        return wire.zero() if value is None else wire.parse(value)
    except (TypeError, ValueError, OverflowError) as error:
        raise InvalidRequest(f"error converting input for field {name!r}: {error}") from None


def validate_batch(items: list[Any]) -> None:
    """Raise InvalidRequest unless ``items`` is a non-empty list of objects."""
    if not items:
        raise InvalidRequest("missing batch input to process")
    for index, item in enumerate(items):
        if type(item) is not dict:
            raise InvalidRequest(f"failed to parse batch input: [{index}] expected a map, got {type_name(item)!r}")


def require_field(items: list[Any], name: str, problem: str) -> None:
    """Raise InvalidRequest if the batch is invalid, or if an item lacks the field ``name``."""
    validate_batch(items)
    for index, item in enumerate(items):
        if name not in item:
            raise InvalidRequest(f"failed to parse batch input: '[{index}].{name}' {problem}")


async def process_batch(
    items: list[Any],
    work: ItemHandler,
    *,
    code: int | None = None,
    failure: Item | None = None,
    thread: ThreadRunner | None = None,
) -> Response:
    """Call ``work`` for each item, and return a response with the results, each with its item's ``reference``.

    ``code`` is the HTTP status if only some items fail; if all fail, it is 400. With None, the status is always 200.
    ``failure`` is merged into the result of a failed item. If ``thread`` is given, it runs the work off the event loop.
    Raises InvalidRequest if the batch is invalid.
    """
    validate_batch(items)
    results: list[dict[str, Any]] = []
    arguments = iter(items), work, failure or {}
    while len(results) < len(items):
        if results:
            await asyncio.sleep(0)
        results += await thread(_process_time_slice, *arguments) if thread else _process_time_slice(*arguments)
    failed = sum("error" in result for result in results)
    response = Response(data={"batch_results": results}, has_no_secret=failed == len(results))
    if failed and code is not None:
        response.status = 400
        if not 200 <= code < 600:
            response.warnings = [
                "invalid HTTP response code override from partial_failure_response_code, reverting to 400"
            ]
        elif failed < len(results):
            response.status = code
    return response


def _process_time_slice(items: Iterator[Item], work: ItemHandler, failure: Item) -> list[dict[str, Any]]:
    """Process items until the time slice is used up, and return their results."""
    results = []
    deadline = perf_counter() + _TIME_SLICE_SECONDS
    for item in items:
        try:
            result = work(item)
        except InvalidRequest as error:
            result = {**failure, "error": str(error)}
        reference = item.get("reference", "")
        result["reference"] = reference if type(reference) is str else str(reference)
        results.append(result)
        if perf_counter() > deadline:
            break
    return results

"""What engines with CEL roles have in common: the ``cel_program`` parameter and its stored form."""

import asyncio
import re
from collections.abc import Collection, Mapping
from dataclasses import field
from typing import Annotated, Any, ClassVar, override

import orjson

from ....common.errors import InvalidRequest
from ...engine import Context, Engine
from ...params import Field, Params
from ...storage import ReadView
from ...wire import MAP
from .evaluator import Evaluator, Schema

CEL_ROLES = "cel-role/"
"""The storage prefix of CEL roles."""
_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)


def stored_program(program: Mapping[str, Any], reserved: Collection[str]) -> dict[str, Any]:
    """Validate the structure of a ``cel_program`` parameter, and return its stored form.

    Raises InvalidRequest if a part is missing, or if a variable has a name in ``reserved``.
    """
    variables, expression = program.get("variables") or [], program.get("expression")
    if not expression or not isinstance(expression, str):
        raise InvalidRequest("cel_program.expression cannot be empty")
    if not isinstance(variables, list):
        raise InvalidRequest("cel_program.variables must be a list")
    stored = []
    for number, variable in enumerate(variables):
        name, text = (variable.get("name"), variable.get("expression")) if isinstance(variable, dict) else ("", "")
        if not isinstance(name, str) or not _NAME.fullmatch(name) or name in reserved:
            raise InvalidRequest(f"variable {number} of cel_program needs a valid, unreserved name, such as cert")
        if not text or not isinstance(text, str):
            raise InvalidRequest(f"variable {name[:64]} of cel_program needs an expression")
        stored.append({"name": name, "expression": text})
    return {**({"variables": stored} if stored else {}), "expression": expression}


class ProgramParams(Params):
    cel_program: Annotated[dict[str, Any], Field(
        "The program: expression, and optionally variables, a list of objects with name and expression.", MAP,
    )] = field(default_factory=dict)  # fmt: skip


class CelEngine(Engine):
    schema: ClassVar[Schema]

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.programs = Evaluator(self.schema)

    @override
    async def cleanup(self) -> None:
        """Close the CEL evaluator, without blocking the event loop, and then clean up the rest of the engine."""
        await asyncio.to_thread(self.programs.close)
        await super().cleanup()

    async def validate_program(self, program: Mapping[str, Any], old: object = None) -> dict[str, Any]:
        """Compile a ``cel_program`` parameter, and return its stored form. Raises InvalidRequest if it is invalid.

        ``old`` is the role's stored program.
        """
        if not program:
            raise InvalidRequest("missing required field 'cel_program'")
        stored = stored_program(program, {"now", *self.schema.names})
        await self.programs.check(stored, is_new=stored != old)
        return stored

    async def cel_role(self, storage: ReadView, name: str) -> dict[str, Any] | None:
        """Return the stored CEL role ``name``, or None if it does not exist."""
        raw = await storage.get(CEL_ROLES + name)
        return None if raw is None else orjson.loads(raw)

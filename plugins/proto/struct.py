"""``google.protobuf.Struct``, which holds the same values as a JSON object.

Nested objects and arrays are decoded one level at a time. The library's own ``Struct`` takes three of its 100 levels of
nesting for each level of JSON, and so would reject settings that the API accepts.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from ...framework.formats.protobuf import Message, field


class Value(Message):
    """Exactly one of the fields is set."""

    null_value: int | None = field(1)
    number_value: float | None = field(2)
    string_value: str | None = field(3)
    bool_value: bool | None = field(4)
    struct_value: bytes | None = field(5)  # a serialized Struct
    list_value: bytes | None = field(6)  # a serialized ListValue

    @classmethod
    def from_json(cls, value: Any) -> Value:
        """Convert a JSON value. Raises ValueError for other types."""
        if value is None:
            return cls(null_value=0)
        if isinstance(value, bool):
            return cls(bool_value=value)
        if isinstance(value, int | float):
            return cls(number_value=value)
        if isinstance(value, str):
            return cls(string_value=value)
        if isinstance(value, Mapping):
            return cls(struct_value=Struct.from_json(value).encode())
        if isinstance(value, list | tuple):
            return cls(list_value=ListValue(values=[cls.from_json(item) for item in value]).encode())
        raise ValueError(f"a value of type {type(value).__name__} cannot be sent to a plugin")

    def to_json(self) -> Any:
        """Convert to a JSON value, with whole numbers as ``int``. Raises ValueError if a nested value is malformed."""
        if self.number_value is not None:
            return int(self.number_value) if self.number_value.is_integer() else self.number_value
        if self.struct_value is not None:
            return Struct.decode(self.struct_value).to_json()
        if self.list_value is not None:
            return [item.to_json() for item in ListValue.decode(self.list_value).values]
        return self.bool_value if self.string_value is None else self.string_value


class ListValue(Message):
    values: Sequence[Value] = field(1)


class Struct(Message):
    fields: Mapping[str, Value] = field(1)

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Struct:
        return cls(fields={name: Value.from_json(value) for name, value in values.items()})

    def to_json(self) -> dict[str, Any]:
        return {name: value.to_json() for name, value in self.fields.items()}

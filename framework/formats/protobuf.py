"""Protocol Buffers messages, declared as typed classes. The ``protobuf`` library parses and serializes them.

    class StorageEntry(Message):
        key: str = field(1)
        value: bytes = field(2)

    StorageEntry.decode(StorageEntry(key="a", value=b"1").encode()).key

The annotation gives the type of a field:

- ``int`` is ``int64``, whose encoding also covers ``int32``, ``uint32``, enums, and ``uint64`` below 2**63.
- ``float`` is ``double``. ``bool``, ``bytes`` and message classes are themselves.
- ``str`` is declared to the library as ``bytes``, because it rejects strings that are not UTF-8, and Vault's storage
  can contain them. Invalid bytes are preserved as surrogate escapes.
- ``Sequence[T]`` is a repeated field, and ``Mapping[K, V]`` a map.
- An absent field reads as the zero value of its type, or as None if it is declared as ``T | None``.

Undeclared fields are skipped, so a class lists only the fields that Caveau uses. A message cannot contain itself, which
keeps the nesting within the library's depth limit: declare such a field as ``bytes``, and decode it separately.

The library is imported when the first message is encoded or decoded. No generated code is involved.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cache
from types import UnionType
from typing import Any, NamedTuple, Self, dataclass_transform, get_args, get_origin, get_type_hints

_NANOSECONDS_PER_SECOND = 10**9
_SCALAR_TYPES = {int: "TYPE_INT64", float: "TYPE_DOUBLE", bool: "TYPE_BOOL", bytes: "TYPE_BYTES", str: "TYPE_BYTES"}


class _Field:
    """Holds the number of a field, and supplies its default value to messages in which it is not set."""

    def __init__(self, number: int) -> None:
        self.number = number

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, message: Message | None, owner: type) -> Any:
        return self if message is None else _converters(owner)[self._name].default()


def field(number: int) -> Any:
    """Declare a field of a ``Message`` with its field number."""
    return _Field(number)


@dataclass_transform(kw_only_default=True)
class Message:
    """Base class of message definitions. Fields are given by keyword; those that are omitted or None are not sent."""

    def __init__(self, **values: Any) -> None:
        self.__dict__ = {name: value for name, value in values.items() if value is not None}

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Parse a serialized message. Raises ValueError if it is malformed."""
        library_class, decode_error = _library_class(cls)
        try:
            return cls._from_library(library_class.FromString(data))
        except decode_error:
            raise ValueError("not a protocol buffer") from None

    def encode(self) -> bytes:
        """Serialize the message. Raises ValueError if a number does not fit into 64 bits."""
        library_class, _ = _library_class(type(self))
        serialized: bytes = library_class(**self._to_library()).SerializeToString()
        return serialized

    @classmethod
    def _from_library(cls, parsed: Any) -> Self:
        """Convert a message object of the protobuf library to an instance of this class."""
        converters = _converters(cls)
        message = cls.__new__(cls)
        message.__dict__ = {
            descriptor.name: converters[descriptor.name].from_library(value)
            for descriptor, value in parsed.ListFields()
        }
        return message

    def _to_library(self) -> dict[str, Any]:
        """Return the fields that are set, by name, converted to the values that the ``protobuf`` library expects."""
        converters = _converters(type(self))
        return {name: converters[name].to_library(value) for name, value in vars(self).items() if value is not None}


class Timestamp(Message):
    """``google.protobuf.Timestamp``, and ``google.protobuf.Duration``, which has the same fields."""

    seconds: int = field(1)
    nanos: int = field(2)

    @classmethod
    def from_seconds(cls, seconds: float) -> Self:
        return cls(seconds=int(seconds), nanos=int((seconds - int(seconds)) * _NANOSECONDS_PER_SECOND))

    def to_seconds(self) -> float:
        return self.seconds + self.nanos / 1e9


class Empty(Message):
    """A message without fields."""


class _Converter(NamedTuple):
    """Describes a field to the library, and converts its values. ``element`` is a scalar type or a message class."""

    element: Any
    repeated: bool
    default: Callable[[], Any]
    from_library: Callable[[Any], Any]
    to_library: Callable[[Any], Any]


def _build_converters(message_class: type) -> dict[str, _Converter]:
    return {name: _converter(annotation) for name, annotation in get_type_hints(message_class).items()}


def _converter(annotation: Any) -> _Converter:
    """Return the converter for a field with this type annotation."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is UnionType:
        return _converter(arguments[0])._replace(default=lambda: None)
    if origin is Sequence:
        item = _converter(arguments[0])
        return _Converter(
            item.element, True, tuple,
            lambda values: tuple(map(item.from_library, values)), lambda values: list(map(item.to_library, values)),
        )  # fmt: skip
    if origin is Mapping:
        # On the wire, a map is a repeated key-value message. The library's own maps cannot have ``bytes`` keys.
        annotations = {"key": arguments[0], "value": arguments[1]}
        entry: Any = type("MapEntry", (Message,), {"__annotations__": annotations, "key": field(1), "value": field(2)})
        return _Converter(
            entry, True, dict,
            lambda entries: {pair.key: pair.value for pair in map(entry._from_library, entries)},
            lambda mapping: [entry(key=key, value=value)._to_library() for key, value in mapping.items()],
        )  # fmt: skip
    if annotation is str:
        return _Converter(
            str, False, str,
            lambda data: data.decode(errors="surrogateescape"), lambda text: text.encode(errors="surrogateescape"),
        )  # fmt: skip
    if annotation in _SCALAR_TYPES:
        return _Converter(annotation, False, annotation, annotation, annotation)
    return _Converter(annotation, False, annotation, annotation._from_library, annotation._to_library)


def _declare(schema: Any, definition: type) -> str:
    """Add a message and those that it contains to a file descriptor, and return the message's name there."""
    from google.protobuf.descriptor_pb2 import FieldDescriptorProto

    declaration = schema.message_type.add(name=f"{definition.__name__}{len(schema.message_type)}")
    for name, converter in _converters(definition).items():
        is_scalar = converter.element in _SCALAR_TYPES
        declaration.field.add(
            name=name,
            number=getattr(definition, name).number,
            label=FieldDescriptorProto.LABEL_REPEATED if converter.repeated else FieldDescriptorProto.LABEL_OPTIONAL,
            type=getattr(FieldDescriptorProto, _SCALAR_TYPES.get(converter.element, "TYPE_MESSAGE")),
            type_name=None if is_scalar else f".{_declare(schema, converter.element)}",
        )
    return str(declaration.name)


def _build_library_class(message_class: type) -> tuple[Any, type[Exception]]:
    """Build the library's class for a message definition. Return it with the exception that its parser raises."""
    from google.protobuf import descriptor_pb2, descriptor_pool, message, message_factory

    schema = descriptor_pb2.FileDescriptorProto(name="message.proto", syntax="proto2")
    root_name = _declare(schema, message_class)
    pool = descriptor_pool.DescriptorPool()  # a private pool, so that names cannot collide and threads share nothing
    pool.AddSerializedFile(schema.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(root_name)), message.DecodeError


_converters: Callable[[type], dict[str, _Converter]] = cache(_build_converters)
_library_class: Callable[[type], tuple[Any, type[Exception]]] = cache(_build_library_class)

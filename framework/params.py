"""Parameter classes declare the typed fields that a route accepts.

    class KeyParams(Params):
        name: Annotated[str, Field("Name of the key.")]
        period: Annotated[int, Field("Rotate this often; 0 never.", SECONDS)] = 0

A field without a default is required. If a name is a Python keyword, add an underscore (``from_``); clients use the
name without it. ``p.given`` contains the names that the client sent, which distinguishes "absent" from "zero".

What is stored as it is sent is declared in the stored record (see ``settings``), from which the class takes the fields:

    class ConfigParams(Params, fields_of=Config): ...
"""

import dataclasses
import functools
import inspect
import typing
from collections.abc import Callable, Iterable, Mapping
from types import MappingProxyType
from typing import Annotated, Any, ClassVar, Self, dataclass_transform, override

from ..common.errors import CaveauError, InvalidRequest
from ..common.records import record_class
from .messages import Advice
from .wire import (
    ANY_CASE,
    BOOL,
    COMMA_STRINGS,
    COMMA_TEXT,
    DURATION_TEXT,
    INT,
    LIMITS,
    MAP,
    PASTED,
    SECONDS,
    SIGNED_SECONDS,
    STRING,
    Wire,
)

_DURATIONS = (SECONDS, SIGNED_SECONDS)
_EMPTY_VALUES: tuple[Any, ...] = (None, "", 0, False, [], {})
_DEFAULT_WIRES: dict[Any, Wire] = {
    str: STRING,
    int: INT,
    bool: BOOL,
    list[str]: COMMA_STRINGS,
    tuple[str, ...]: COMMA_STRINGS,
    dict[str, Any]: MAP,
}
_NO_METADATA: Mapping[Any, Any] = MappingProxyType({})


@record_class(frozen=True, slots=True)
class Field:
    """Describes a parameter. Attach it with ``Annotated[type, Field("...")]``."""

    doc: str
    wire: Wire | None = None
    sensitive: bool = False  # masked in user interfaces
    choices: tuple[str, ...] = ()
    aliases: tuple[str, ...] = ()  # older names that are still accepted
    deprecated: bool = False
    path: bool = False  # only part of the path, never of a body, so that policies for paths apply to it
    # its JSON type in responses, if ``wire`` does not imply it; "any" for several, "null" if it is never returned
    response_type: str = ""
    to_allow_all: Any = None  # the value of a limit that allows everything, if that is not its default
    # with ``path``, for the optional end of a path: a value in the body is appended to the path before authorization
    completes_path: bool = False
    # The next two only shape the forms of the web UI. The handler does the validation, because it must return Vault's
    # error message, accept other spellings, or let an update omit the field.
    form_required: bool = False  # whether a new object needs the field
    form_choices: tuple[str, ...] = ()  # the values to offer
    warning: Callable[[Any], str] | None = None  # returns why a valid value is probably a mistake, or ""
    names_policy: str = ""  # "acl" or "password", if the value names such policies, for advice about missing ones
    alias_of: str = ""  # the parameter for which the handler also accepts this one, so that policies cover both
    vault_check: Callable[[Any], str] | None = None  # why Vault rejects a raw value; see ``vault_types``
    wrong_names: tuple[str, ...] = ()  # names that users try for this restriction; see ``misspellings``


@record_class(frozen=True, slots=True)
class Spec:
    """A resolved field of a parameter class."""

    name: str  # name of the attribute
    key: str  # name for clients
    field: Field
    wire: Wire
    default: Any  # MISSING: required
    factory: Callable[[], Any] | None
    plain: bool  # any text is accepted unchanged
    frozen: bool  # a list becomes a tuple
    metadata: Mapping[Any, Any]  # of ``dataclasses.field``
    is_stored: bool = False  # declared in a stored record

    @property
    def required(self) -> bool:
        return self.default is dataclasses.MISSING and self.factory is None

    @property
    def keys(self) -> tuple[str, ...]:
        return (self.key, *self.field.aliases)

    def is_overridden(self, key: str, body: Mapping[str, Any]) -> bool:
        """Return whether a body that has the field as ``key`` also has it under a name with higher priority."""
        return any(name in body for name in self.keys[: self.keys.index(key)])

    def parse(self, key: str, raw: Any) -> Any:
        """Convert a raw request value to the field's type.

        Raises InvalidRequest, which names ``key``, if the conversion fails, and also if the value is not one of the
        field's choices.
        """
        try:
            value = self.wire.zero() if raw is None else self.wire.parse(raw)
        except (TypeError, ValueError, OverflowError) as error:
            raise InvalidRequest(
                f'Field validation failed: error converting input for field "{key}": {error}'
            ) from None  # the cause may quote a secret
        if self.field.choices and value not in self.field.choices:
            raise InvalidRequest(
                f"unsupported {self.key} {str(value)[:64]!r}; use one of: {', '.join(filter(None, self.field.choices))}"
            )
        return tuple(value) if self.frozen and isinstance(value, list) else value


@dataclass_transform(kw_only_default=True, field_specifiers=(dataclasses.field,))
class Params:
    """Base class of all parameter classes. Unknown fields are ignored with a warning, as in Vault."""

    open: ClassVar[bool] = False
    """Whether ``extra`` has the whole body, unparsed (KV v1). In such a body, a name that the path also captures is an
    ordinary field of the user."""
    refused: ClassVar[Mapping[str, str]] = {}
    """Unsupported Vault and OpenBao fields that restrict something, each with the reason. Ignoring them would be
    unsafe, so they are accepted only with an empty value, as Terraform sends them.
    """
    null_resets: ClassVar[bool] = False  # whether null as a duration means zero, and not that the client sent none
    may_repeat_name: ClassVar[bool] = True  # whether a field that repeats the name in the path is ignored silently
    specs: ClassVar[dict[str, Spec]] = {}
    _specs_by_key: ClassVar[dict[str, Spec]] = {}  # by every name that clients can use in a body
    _path_keys: ClassVar[frozenset[str]] = frozenset()
    _defaults: ClassVar[dict[str, Any]] = {}
    _factories: ClassVar[tuple[tuple[str, Callable[[], Any]], ...]] = ()
    _required: ClassVar[frozenset[str]] = frozenset()

    # Not dataclass fields: set by ``load``.
    given: ClassVar[frozenset[str]] = frozenset()
    extra: ClassVar[Mapping[str, Any]] = {}

    def __init__(self, **values: Any) -> None:
        if unknown := values.keys() - self.specs.keys():
            raise TypeError(f"{type(self).__name__} has no {', '.join(sorted(unknown))}")
        if missing := self._required - values.keys():
            raise TypeError(f"{type(self).__name__} needs {', '.join(sorted(missing))}")
        for name, factory in self._factories:
            if name not in values:
                values[name] = factory()
        self.__dict__.update(self._defaults, **values)

    @override
    def __init_subclass__(cls, *, fields_of: Any = None) -> None:
        # Not a dataclass, and only the fields that the class itself declares. Compiling an initializer for each class
        # and resolving inherited fields again took a third of the server's start.
        cls.specs = {
            name: spec for base in reversed(cls.__mro__) for name, spec in base.__dict__.get("specs", {}).items()
        }
        if fields_of is not None:
            cls.specs |= specs_of(fields_of)
        for name, hint in _hints(cls).items():
            kind: Any = typing.get_origin(hint)
            if kind is not ClassVar:
                cls.specs[name] = _spec(cls, name, hint, cls.__dict__.get(name, dataclasses.MISSING))
        cls._index()

    @classmethod
    def only(cls, *names: str) -> type[Self]:
        """Return a subclass that has only the named fields."""
        subclass: Any = type(cls.__name__, (cls,), {"__doc__": cls.__doc__})
        subclass.specs = {name: cls.specs[name] for name in names}
        subclass._index()
        chosen: type[Self] = subclass
        return chosen

    @classmethod
    def _index(cls) -> None:
        """Derive everything that ``load`` needs from the fields."""
        specs = cls.specs.values()
        cls._specs_by_key = {key: s for s in specs for key in s.keys if not s.field.path}
        cls._path_keys = frozenset(s.key for s in specs if s.field.path)
        cls._defaults = {s.name: s.default for s in specs if s.default is not dataclasses.MISSING}
        cls._factories = tuple((s.name, s.factory) for s in specs if s.factory)
        cls._required = frozenset(s.name for s in specs if s.required)

    @classmethod
    def present_name(cls, name: str) -> str:
        """Return the current name of a parameter, given a ``name`` that may be an older alias."""
        return name if (spec := cls._specs_by_key.get(name)) is None else spec.key

    @classmethod
    def aliases_of(cls, name: str, body: Mapping[str, Any]) -> list[str]:
        """Return the other names of the parameter that ``body`` sets as ``name``, or none if that has no effect."""
        spec = cls._specs_by_key.get(name)
        if spec is None or spec.is_overridden(name, body) or cls._ignores_null(spec, body[name]):
            return []
        current = spec.field.alias_of or spec.key
        related = [each for each in cls.specs.values() if current in (each.key, each.field.alias_of)]
        # A handler that chooses between two fields skips an empty one, unless that replaces a stored limit.
        if len(related) > 1 and not spec.is_stored and parse_value(cls, name, body[name]) in ("", 0):
            return []
        return [key for each in related for key in each.keys if key != name]

    @classmethod
    def split(cls, name: str, value: Any) -> Any:
        """Return ``value`` split at commas or stripped, if its type does that."""
        spec = cls._specs_by_key.get(name)
        is_changed = spec and isinstance(value, str) and (spec.wire is PASTED or (spec.wire.splits and "," in value))
        return parse_value(cls, name, value) if is_changed else value

    @classmethod
    def scalar_values(cls, name: str, value: Any) -> set[Any]:
        """Return the numbers, durations or booleans that ``value`` means."""
        parsed = None if value is None else parse_value(cls, name, value)
        return {item for item in (parsed if isinstance(parsed, list) else [parsed]) if isinstance(item, int | float)}

    @classmethod
    def _ignores_null(cls, spec: Spec, raw: Any) -> bool:
        """As in Vault, null does not clear limits such as ``token_max_ttl``."""
        return raw is None and spec.wire in _DURATIONS and not cls.null_resets

    @classmethod
    def reject_ignored_nulls(cls, body: Mapping[str, Any]) -> None:
        """Raise InvalidRequest for a null that ``load`` would ignore, although a merge patch means to clear a field."""
        for key, raw in body.items():
            if (spec := cls._specs_by_key.get(key)) is not None and cls._ignores_null(spec, raw):
                raise InvalidRequest(f"{key} cannot be null in a patch: send its new value, such as 0, or omit it")

    @classmethod
    def load(cls, body: Mapping[str, Any], captures: Mapping[str, str]) -> tuple[Self, list[str]]:
        """Parse the parameters of a request. Returns them and warnings about them. Raises InvalidRequest.

        ``captures`` come from the path and have priority over the body.
        """
        values = cls._defaults.copy()
        for name, factory in cls._factories:
            values[name] = factory()
        warnings: list[str] = []
        for name, text in captures.items():
            spec = cls.specs[name]
            values[name] = text if spec.plain else spec.parse(name, text)
        provided: Iterable[str] = captures
        if body:
            provided = set(captures)
            ignored: list[str] = []
            replaced: list[str] = []
            for key, raw in body.items():
                field_spec = cls._specs_by_key.get(key)
                if field_spec is None:
                    if key in cls.refused:
                        if raw not in _EMPTY_VALUES:
                            raise InvalidRequest(f"{key} is not supported: {cls.refused[key]}")
                    elif key not in cls._path_keys:
                        if not (cls.may_repeat_name and _repeats_name(key, raw, captures)):
                            ignored.append(key)
                    elif raw != captures.get(key):
                        replaced.append(key)
                elif field_spec.name in captures:
                    if raw != captures.get(key, raw):
                        replaced.append(key)
                elif raw is None and cls._ignores_null(field_spec, raw):
                    continue
                elif key == field_spec.key or not field_spec.is_overridden(key, body):
                    values[field_spec.name] = (
                        raw if field_spec.plain and type(raw) is str else field_spec.parse(key, raw)
                    )
                    provided.add(field_spec.name)
                    if field_spec.field.warning and (warning := field_spec.field.warning(values[field_spec.name])):
                        warnings.append(Advice(f"{key} {warning}"))
                elif field_spec.wire is LIMITS and raw and field_spec.key in body and not body[field_spec.key]:
                    raise InvalidRequest(
                        f"{key} is an older name of {field_spec.key}, which was sent with an empty value: send only "
                        "one of them"
                    )
            if cls.open:
                values["extra"] = body
            elif ignored or replaced:
                warnings += _format_warnings(ignored, replaced)
        if not values.keys() >= cls._required:
            missing = next(name for name in cls.specs if name in cls._required and name not in values)
            raise InvalidRequest(f"missing {cls.specs[missing].key}")
        values["given"] = frozenset(provided)
        self = cls.__new__(cls)
        self.__dict__ = values
        return self, warnings


@functools.cache
def specs_of(record: Any) -> Mapping[str, Spec]:
    """Return the specs of a frozen record's fields that have a ``Field``. Other fields are hidden from clients.

    Raises TypeError if a declaration is invalid.
    """
    hints = {name: hint for base in reversed(record.__mro__) for name, hint in _hints(base).items()}
    specs = {}
    for record_field in dataclasses.fields(record):
        if any(isinstance(meta, Field) for meta in typing.get_args(hints[record_field.name])):
            spec = specs[record_field.name] = _spec(record, record_field.name, hints[record_field.name], record_field)
            if spec.field.sensitive and record_field.repr:
                raise TypeError(
                    f"{record.__name__}.{record_field.name} is sensitive: declare it with field(repr=False)"
                )
    return specs


def _hints(cls: type[Any]) -> Mapping[str, Any]:
    """Return the annotations of the class itself, without inherited ones."""
    return inspect.get_annotations(cls, locals={}, eval_str=True)  # a third of the time of typing.get_type_hints


def parse_value(params: type[Params], name: str, raw: Any) -> Any:
    """Return the value that takes effect if a body has ``raw`` as ``name``, for policies to judge.

    The result is None if the parameter is not declared, or if its value is ignored or invalid. This is not a method,
    because a plugin's parameters may have a helper of the same name.
    """
    spec = params._specs_by_key.get(name)
    if spec is None or params._ignores_null(spec, raw):
        return None
    try:
        value = spec.parse(name, raw)
        # These types leave the last step to the handler.
        if value and spec.wire.is_duration:
            return SECONDS.parse(value)
        if isinstance(value, str) and spec.wire.splits:
            return COMMA_STRINGS.parse(value)
    except CaveauError, ValueError:
        return None
    return list(value) if isinstance(value, tuple) else value


def _spec(cls: type[Any], name: str, hint: Any, default: Any) -> Spec:
    """Resolve the declaration of a field. Raises TypeError."""
    base, *meta = typing.get_args(hint) or (hint,)
    if not meta or not isinstance(meta[0], Field):
        raise TypeError(f"{cls.__name__}.{name}: annotate it with Annotated[type, Field(...)]")
    wire = meta[0].wire or _DEFAULT_WIRES.get(base)
    if wire is None:
        raise TypeError(f"{cls.__name__}.{name}: no wire type is known for {base}; name one in Field")
    factory, metadata = None, _NO_METADATA
    if isinstance(default, dataclasses.Field):
        metadata = default.metadata
        factory = None if default.default_factory is dataclasses.MISSING else default.default_factory
        default = default.default
    plain = wire in (STRING, ANY_CASE, COMMA_TEXT, DURATION_TEXT) and not meta[0].choices
    is_stored = not issubclass(cls, Params)
    frozen = typing.get_origin(base) is tuple or is_stored
    return Spec(name, name.rstrip("_"), meta[0], wire, default, factory, plain, frozen, metadata, is_stored)


def _repeats_name(key: str, value: Any, captures: Mapping[str, str]) -> bool:
    """Return whether an unknown field only repeats the object's name from the path.

    Clients that send a whole object do that, and expect 204, which a warning would turn into 200. The value alone is
    not enough to tell, because a role often has the same name as the policy in a misspelled ``token_policies``.
    """
    return key in ("name", "role_name") and value in captures.values()


def _format_warnings(ignored: list[str], replaced: list[str]) -> list[str]:
    """Format the warnings about parameters that were ignored or overridden by the path."""
    names_by_message = {
        "ignored these unrecognized parameters": ignored,
        "replaced the value of these parameters with the values captured from the endpoint's path": replaced,
    }
    return [
        f"Endpoint {description}: [{' '.join(sorted(names))}]"
        for description, names in names_by_message.items()
        if names
    ]


class PageParams(Params):
    """Parameters of a list that can be read in pages."""

    after: Annotated[str, Field("List only names that sort after this one.")] = ""
    limit: Annotated[int, Field("Maximum number of entries to list. 0 lists all.", vault_check=lambda _: "")] = 0


class NoParams(Params):
    """For routes without parameters."""

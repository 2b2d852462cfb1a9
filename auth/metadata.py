"""Settings such as ``iam_metadata``, which select the login metadata that is added to the token and the entity
alias.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from ..common.errors import InvalidRequest
from ..common.records import record_class
from ..framework.wire import COMMA_STRINGS, Wire

_DEFAULT = "default"


@record_class(frozen=True, slots=True)
class MetadataFields:
    """The metadata fields that a setting can select: ``default_fields`` by default, and ``optional_fields`` on
    request.
    """

    setting: str
    default_fields: tuple[str, ...]
    optional_fields: tuple[str, ...] = ()

    @property
    def wire(self) -> Wire:
        return Wire("slice", COMMA_STRINGS.schema, self._parse, list)

    def _parse(self, raw: Any) -> list[str]:
        """Return the selected field names, expanding ``default``. Raises InvalidRequest for an unknown field."""
        names: list[str] = []
        for name in COMMA_STRINGS.parse(raw):
            if name != _DEFAULT and name not in self.default_fields + self.optional_fields:
                raise InvalidRequest(
                    f'{self.setting} "{name[:64]}" contains an unavailable field, please select from:'
                    f" {', '.join((_DEFAULT, *self.default_fields, *self.optional_fields))}"
                )
            names += self.default_fields if name == _DEFAULT else (name,)
        return list(dict.fromkeys(names))


def select_metadata(values: Mapping[str, str], names: Sequence[str]) -> dict[str, str]:
    return {name: values[name] for name in names}

"""The configuration of client counting."""

from typing import Final

from ....common.records import record_class
from ....framework.stored_record import StoredRecord

CONFIG_KEY: Final = "core/client-counting"
CHOICES: Final = ("default", "enable", "disable")


@record_class(frozen=True, slots=True)
class ClientCounting(StoredRecord):
    """The stored settings of client counting.

    ``enabled`` is one of CHOICES. By default, clients are not counted, as in Vault's community edition.
    ``retention_months`` is how long the counts are kept.
    """

    enabled: str = "default"
    retention_months: int = 48

    @property
    def is_enabled(self) -> bool:
        return self.enabled == "enable"

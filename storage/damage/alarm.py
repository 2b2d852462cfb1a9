"""The stored alarm that acknowledged writes may have been lost.

It is a file next to the data, because neither a repair nor a sealed server may have keys with which to write an entry.
"""

from dataclasses import asdict
from pathlib import Path

import orjson

from ...common.clock import rfc3339, system_time
from ...common.host.files import write_private
from ...common.records import record_class
from ..location import Location

ALARM_FILE_NAME = "lost-writes"


@record_class(frozen=True, slots=True)
class Alarm:
    """``time`` is when the loss was found (RFC 3339). With ``revoke_tokens``, the next unseal revokes all tokens.

    ``cause`` describes what a starting server has found. It is empty if a repair has raised the alarm.
    ``data_time`` is a sentence that says from which time the data is.
    If only a snapshot has revealed the loss, ``snapshot`` is its cluster ID and its time, with a space between them.
    """

    time: str = "an unknown time"
    revoke_tokens: bool = False
    cause: str = ""
    data_time: str = ""
    snapshot: str = ""

    @classmethod
    def after(cls, earlier: Alarm | None, *, revoke: bool = False, cause: str = "", data_time: str = "") -> Alarm:
        """Return a new alarm, which keeps the revocation that is still pending from an ``earlier`` one."""
        return cls(rfc3339(int(system_time())), revoke or bool(earlier and earlier.revoke_tokens), cause, data_time)

    @classmethod
    def load(cls, location: Location) -> Alarm | None:
        """Return the alarm, or None if there is none. A damaged file still is an alarm."""
        try:
            stored = orjson.loads(location.side_file(ALARM_FILE_NAME).read_bytes())
            details = (str(stored.get(name, "")) for name in ("cause", "data_time", "snapshot"))
            return cls(str(stored["time"]), bool(stored["revoke_tokens"]), *details)
        except FileNotFoundError:
            return None
        except OSError, ValueError, KeyError, TypeError:
            return cls()

    def save(self, file: Path) -> None:
        """Write the alarm durably. Raises OSError."""
        write_private(file, orjson.dumps(asdict(self)))

"""What a repair has found and done, and its report for the operator."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import field
from pathlib import Path

from ....common.records import record_class
from ....framework.repair import RepairResult as RepairResult
from ....storage.damage.salvage import KeyRange
from ...mounts.entry_names import EntryNames
from ...seal.root_key import STORED_ROOT

REKEY_WARNING = "WARNING: Unseal keys or a root key that you have replaced may be valid again"
REKEY_ADVICE = (
    "Only an older copy of the sealed root key could decrypt the data.",
    'As soon as the server is unsealed, run "caveau operator rekey" if it has key shares.',
    'With auto-unseal, run "caveau write -f sys/rotate/root".',
)
_GAPS_HEADING = "Other entries may be missing. Their names are unknown, but their storage keys would sort"
_CONSENT_HEADING = (
    "Restored to an earlier version only with your consent, because this can undo a deny rule, a revocation, a new "
    "password, a disabled user or an MFA requirement"
)


@record_class(slots=True)
class Outcome:
    """The result of a repair. ``results`` is by storage key."""

    problems: list[str] = field(default_factory=list)
    results: dict[str, RepairResult] = field(default_factory=dict)
    gaps: list[KeyRange] = field(default_factory=list)
    needs_consent: set[str] = field(default_factory=set)
    """The keys that get an older version, but are not secrets or certificates."""
    worse_because: str = ""
    """Why restoring the snapshot would be better than this repair, if it would."""
    lost_writes: list[str] = field(default_factory=list)
    names: EntryNames = field(default_factory=EntryNames)
    entries: int = 0
    was_decrypted: bool = False
    is_uncertain: bool = False
    snapshot: str = ""
    snapshot_time: str = ""
    skipped_snapshots: list[str] = field(default_factory=list)
    revokes_tokens: bool = False
    saved_in: Path | None = None

    @property
    def has_loss(self) -> bool:
        return bool(self.gaps or self.lost_writes or set(self.results.values()) - {RepairResult.REPAIRED})

    @property
    def needs_alarm(self) -> bool:
        """Whether a revocation or a restriction may be among what was lost."""
        return bool(self.gaps or self.lost_writes or self.is_uncertain)

    @property
    def has_damage(self) -> bool:
        return bool(self.problems or self.results or self.has_loss)

    @property
    def needs_rekey(self) -> bool:
        """Whether the sealed root key may be from before a rekey."""
        return self.results.get(STORED_ROOT) is RepairResult.OLDER

    def sections(self) -> Iterator[tuple[str, list[str]]]:
        """Yield the heading and the lines of each part of the report that is not empty."""
        skipped = [*dict.fromkeys(self.skipped_snapshots)]
        sections = {REKEY_WARNING: [*REKEY_ADVICE]} if self.needs_rekey else {}
        sections |= {"Damaged files": self.problems, "Snapshots that could not be used": skipped}
        sections["Snapshot"] = [self.snapshot] if self.snapshot else []
        for result in RepairResult:
            sections[result] = self._names(
                key for key in self.results.keys() - self.needs_consent if self.results[key] is result
            )
        sections[_CONSENT_HEADING] = self._names(self.needs_consent)
        sections[_GAPS_HEADING] = [*map(self._describe, self.gaps)]
        sections["Writes may have been lost, and it is unknown which entries they changed"] = self.lost_writes
        return ((heading, lines) for heading, lines in sections.items() if lines)

    def _names(self, keys: Iterable[str]) -> list[str]:
        names = Counter(map(self.names.describe, sorted(keys)))
        return [name if count == 1 else f"{name} ({count} entries)" for name, count in names.items()]

    def _describe(self, gap: KeyRange) -> str:
        if gap == KeyRange():
            return "anywhere"
        start = f'"{self.names.describe(gap.after)}"' if gap.after else "the first entry"
        end = f'"{self.names.describe(gap.before)}"' if gap.before != KeyRange().before else "the last entry"
        return f"between {start} and {end}"


def format_sections(outcome: Outcome, max_lines: int | None = None) -> str:
    """Return the report as text, with at most ``max_lines`` lines in each section that needs no decision."""
    parts = []
    for heading, lines in outcome.sections():
        shown = lines if heading == _CONSENT_HEADING else lines[:max_lines]
        omitted = [f"... and {len(lines) - len(shown)} more"] if len(shown) < len(lines) else []
        parts.append("\n  ".join([f"{heading}:", *shown, *omitted]))
    return "\n\n".join(parts)

"""Compares the variables, labels and commands of a service with those of its container. These functions are pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import combinations
from typing import Any, NamedTuple

from ..rendering import format_names
from ..state import digest

MIN_SEARCHED_LENGTH = 6  # A shorter value, such as "1", counts only as the value of its own variable.
_MAX_SEARCHED_LENGTH = 4096  # In a longer text, only a whole value is recognized.
_MAX_SHOWN_NAME_LENGTH = 128  # Searching a longer name for values would take too long.
_NAMED_SECTIONS = {"environment": "variable", "labels": "label"}
_COMMAND_SECTIONS = ("command", "entrypoint", "healthcheck")


class Setting(NamedTuple):
    """``key`` is the name of a variable or a label, or the position of a command's argument."""

    section: str
    key: str | int


Settings = dict[Setting, str]


class History(NamedTuple):
    """The ``current`` variables of the env files, the digests of ``retired`` ones, and the names of ``added`` ones."""

    current: Sequence[tuple[str, str]]
    retired: Collection[str]
    added: Collection[str]

    def is_retired(self, name: str, value: str) -> bool:
        return digest([name, value]) in self.retired

    def without_values(self, setting: Setting) -> Setting:
        """Compose interpolates the names in a list of labels or variables too, so turn values back into references."""
        if not isinstance(key := setting.key, str):
            return setting
        if len(key) > _MAX_SHOWN_NAME_LENGTH:
            return Setting(setting.section, "...")
        spans = combinations(range(len(key) + 1), 2)
        parts = [key[start:end] for start, end in spans if end - start >= MIN_SEARCHED_LENGTH]
        for part in sorted(parts, key=len, reverse=True):
            for name, value in self.current:
                if part == value or self.is_retired(name, part):
                    key = key.replace(part, f"${{{name}}}")
        return Setting(setting.section, key)

    def explains(self, setting: Setting, new: str | None, old: str | None) -> bool:
        """Return whether deliveries alone have turned the ``old`` text into the ``new`` one. None means not set."""
        is_variable = setting.section == "environment"
        if new is None:  # If an env file still has the variable, an edit has taken it from the service.
            is_removed = is_variable and setting.key not in dict(self.current)
            return is_removed and old is not None and self.is_retired(str(setting.key), old)
        if old is None:
            return is_variable and setting.key in self.added and (setting.key, new) in self.current
        for name, value in self.current:
            if value == new and (self.is_retired(name, old) or (name in self.added and not old)):
                return True
        return max(len(new), len(old)) <= _MAX_SEARCHED_LENGTH and self._differs_in_values(new, old)

    def _differs_in_values(self, new: str, old: str) -> bool:
        """Walk through two texts, such as URLs. Where ``new`` has a current value, ``old`` may have an earlier one.

        Only the digest of that one is known, so each of its possible ends is tried.
        """
        pending, seen = [(0, 0)], set[tuple[int, int]]()
        while pending:
            in_new, in_old = position = pending.pop()
            if position in seen:
                continue
            seen.add(position)
            if new[in_new:] == old[in_old:]:
                return True
            if new[in_new : in_new + 1] == old[in_old : in_old + 1]:
                pending.append((in_new + 1, in_old + 1))
            for name, value in self.current:
                if value and new.startswith(value, in_new):
                    ends = (end for end in range(in_old, len(old) + 1) if self.is_retired(name, old[in_old:end]))
                    pending.extend((in_new + len(value), end) for end in ends)
        return False


def of_service(service: Mapping[str, Any]) -> Settings:
    """``service`` is from ``compose config``, which doubles each "$". With --no-interpolate, it keeps short forms."""
    sections = {**service, "healthcheck": (service.get("healthcheck") or {}).get("test")}
    return {setting: text.replace("$$", "$") for setting, text in _flatten(sections).items()}


def of_container(config: Mapping[str, Any]) -> Settings:
    """``config`` is what ``docker inspect`` calls ``Config``, for a container or an image."""
    labels = {name: text for name, text in (config.get("Labels") or {}).items() if not name.startswith("com.docker.")}
    return _flatten({
        "environment": config.get("Env"),
        "labels": labels,
        "command": config.get("Cmd"),
        "entrypoint": config.get("Entrypoint"),
        "healthcheck": (config.get("Healthcheck") or {}).get("Test"),
    })  # fmt: skip


def _flatten(sections: Mapping[str, Any]) -> Settings:
    settings: Settings = {}
    for section in _NAMED_SECTIONS:
        entries = sections.get(section) or {}
        if isinstance(entries, list):
            entries = dict(entry.split("=", 1) for entry in map(str, entries) if "=" in entry)
        settings |= {Setting(section, name): str(text) for name, text in entries.items() if text is not None}
    for section in _COMMAND_SECTIONS:
        words = sections.get(section) or []
        words = [words] if isinstance(words, str) else words
        settings |= {Setting(section, index): str(word) for index, word in enumerate(words)}
    return settings


def with_old_values(service: Mapping[str, Any], actual: Settings, history: History) -> dict[str, Any]:
    """Return the service with the container's text wherever deliveries explain the difference.

    If that has the container's hash, recreating the container changes nothing but secrets.
    """
    wanted, restored = of_service(service), dict(service)
    for setting in wanted.keys() | actual.keys():
        new, old = wanted.get(setting), actual.get(setting)
        if new != old and history.explains(setting, new, old):
            _replace(restored, setting, old and old.replace("$", "$$"))
    if not restored.get("environment"):
        restored.pop("environment", None)
    return restored


def _replace(service: dict[str, Any], setting: Setting, text: str | None) -> None:
    section, key = setting
    if section in _NAMED_SECTIONS:
        entries = {**(service.get(section) or {}), key: text}
        if text is None:
            del entries[key]
        service[section] = dict(sorted(entries.items()))  # Compose's hash covers this order.
    elif section == "healthcheck":
        words = [text if index == key else word for index, word in enumerate(service[section]["test"])]
        service[section] = {**service[section], "test": words}
    else:
        service[section] = [text if index == key else word for index, word in enumerate(service[section])]


def edits(service: Mapping[str, Any], actual: Settings, image: Settings, history: History) -> set[Setting]:
    """Return the settings in which a container differs from its service for another reason than a delivery."""
    own = of_service(service)
    replaced = {section for section in _COMMAND_SECTIONS if Setting(section, 0) in own}
    replaced |= {section for section in ("command", "entrypoint") if service.get(section) is not None}
    if "entrypoint" in replaced:  # Docker then ignores the image's command too.
        replaced.add("command")
    wanted = {setting: text for setting, text in image.items() if setting.section not in replaced} | own
    differing = set()
    for setting in wanted.keys() | actual.keys():
        new, old = wanted.get(setting), actual.get(setting)
        # The last line of an unquoted base64 value looks like such a variable, so its name may be part of a secret.
        may_be_secret = setting.section == "environment" and {new, old} in ({None, ""}, {None, "="})
        if new != old and not may_be_secret and not history.explains(setting, new, old):
            differing.add(history.without_values(setting))
    return differing


def describe(settings: Iterable[Setting]) -> str:
    """Return a phrase such as "the variables A, B and the command", which has no values."""
    keys: dict[str, list[str]] = {}
    for section, key in settings:
        keys.setdefault(section, []).append(str(key))
    phrases = [
        f"the {noun}{'s' * (len(keys[section]) > 1)} {format_names(keys[section])}"
        for section, noun in _NAMED_SECTIONS.items()
        if section in keys
    ]
    return " and ".join([*phrases, *(f"the {section}" for section in _COMMAND_SECTIONS if section in keys)])

"""Finds the policy rule for a canonical path whose names have several spellings."""

from collections.abc import Sequence
from typing import Final

from ....framework.recent_cache import RecentCache
from ...mounts.path_names import PathName, respell
from .merged_rule import MergedRule, intern_merged_rule
from .paths import PathRules, can_match_prefix

_CACHE_SIZE: Final = 32


class RespelledRules:
    """The rules of an ACL with their names in canonical form.

    A rule for ``auth/userpass/users/Ann`` applies to a request for ``auth/userpass/users/ann``. Rules that differ only
    in the spelling of a name are merged like rules for the same path, so ``deny`` wins.
    """

    def __init__(self, rules: PathRules[MergedRule]) -> None:
        self._rules = rules
        self._cache: RecentCache[tuple[object, ...], PathRules[MergedRule]] = RecentCache(_CACHE_SIZE)

    def find(self, op: str, path: str, names: Sequence[PathName]) -> MergedRule | None:
        """Return the rule that decides about ``op`` on ``path``, which has at least one of ``names``."""
        directory = "".join(f"{segment}/" for segment in path.split("/")[: names[0].start(path)])
        # The index does not depend on the length of a name that ends the path, which clients can vary freely.
        key = (op, directory, *(name if name.following else name._replace(segments=0) for name in names))
        rules = self._cache.get(key)
        if rules is None:
            self._cache.put(key, rules := self._index(op, path, names, directory))
        canonical = respell(path, path, names, is_prefix=False)
        if op in ("list", "scan"):
            return rules.find_for_list(canonical.removesuffix("/") + "/")
        return rules.find(canonical)

    def _index(self, op: str, path: str, names: Sequence[PathName], directory: str) -> PathRules[MergedRule]:
        """Index the rules that can match a path in ``directory``, the part of ``path`` before its first name."""

        def spelled(text: str, merged: MergedRule, *, is_prefix: bool) -> str:
            canonical = respell(text, path, names, is_prefix=is_prefix)
            if canonical == text or _changes_template_value(text, canonical, merged):
                return text
            # An empty variable in "sys/mounts/$name/*" must not grant all mounts.
            written, name = (each.split("/")[directory.count("/")] for each in (text, canonical))
            return text if not written.strip() and name in ("", "+") and merged.grants_anything() else canonical

        def exact(text: str, merged: MergedRule) -> str:
            canonical = spelled(text, merged, is_prefix=False)
            if not text.endswith("/"):
                return canonical
            if op in ("list", "scan"):
                return canonical.removesuffix("/") + "/"
            # A rule for "sys/mounts/kv/" has never allowed a write, because no write can have such a path. And if it
            # only allows listing the directory, it must not hide a wildcard rule for the object of the same name.
            capabilities = merged.rule.capabilities
            return canonical if "deny" in capabilities or (op in ("read", "delete") and op in capabilities) else text

        literal: dict[tuple[str, bool], MergedRule] = {}
        for text, merged in self._rules.exact.items():
            if text.startswith(directory):
                key = exact(text, merged), False
                literal[key] = _merged(literal.get(key), merged)
        for text, merged in self._rules.prefixes.items():
            if text.startswith(directory) or directory.startswith(text):
                key = spelled(text, merged, is_prefix=True), True
                literal[key] = _merged(literal.get(key), merged)
        wild: dict[str, MergedRule] = {}
        for text, merged in self._rules.wild.items():
            if can_match_prefix(text, directory):
                rule = spelled(text[:-1], merged, is_prefix=True) + "*" if text[-1] == "*" else exact(text, merged)
                if _wildcards(rule) != _wildcards(text):  # normalization must not turn a name into a pattern
                    rule = text
                wild[rule] = _merged(wild.get(rule), merged)
        return PathRules(wild, literal)


def _merged(first: MergedRule | None, second: MergedRule) -> MergedRule:
    return second if first is None else intern_merged_rule(first.path, first.rules + second.rules)


def _changes_template_value(text: str, canonical: str, merged: MergedRule) -> bool:
    """Return whether a rule with an identity template would grant access to a name other than the template's value.

    Users may choose these values. "admin " must not become "admin", and an empty value must not turn
    "sys/mounts/{{...}}/*" into "sys/mounts/*". Only the letter case and a trailing slash of the rule itself may change.
    """
    templates = [rule.path for _, rule in merged.rules if "{{" in rule.path]
    if not templates or not merged.grants_anything():
        return False
    if all(template.endswith("/") for template in templates):
        text, canonical = text.removesuffix("/"), canonical.removesuffix("/")
    return canonical.lower() != text.lower()


def _wildcards(rule: str) -> tuple[int, int, bool]:
    """Return a signature of a rule's wildcards. Trimming can turn a literal into a wildcard, as in "+ " or "*/"."""
    return rule.count("+"), rule.removesuffix("*").split("/").count("+"), rule.endswith("*")

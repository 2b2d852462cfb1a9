"""Finds the policy rule for a request path.

A rule path is exact, a prefix (ends in ``*``), or contains ``+`` segments, each of which matches any one segment, even
an empty one. An exact path has precedence. Others are compared by these criteria, in this order: later first wildcard,
no ``*``, fewer ``+``, longer text, and greater text, as bytes.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping
from itertools import islice
from types import MappingProxyType

_Rank = tuple[int, bool, int, int, bytes]
type _Ranked[T] = tuple[_Rank, T]
_ROOT_NODE = 0


class PathRules[T]:
    """Values by rule path. After construction, a lookup takes time proportional to the length of the path."""

    def __init__(self, rules: dict[str, T], literal: Mapping[tuple[str, bool], T] = MappingProxyType({})) -> None:
        """Index ``rules`` by path pattern.

        ``literal`` holds values for paths in which ``+`` and ``*`` are not wildcards, keyed by path and whether it is a
        prefix. An entry of ``rules`` for the same path takes precedence.
        """
        self.exact: dict[str, T] = {}
        self.prefixes: dict[str, T] = {}
        self.wild: dict[str, T] = {}
        # The rules with ``+`` form a tree of segments. Its nodes are numbers, because building thousands of objects
        # would take most of the time that a large policy needs to compile.
        self._children: dict[tuple[int, str], int] = {}  # by parent and segment
        self._ends: dict[int, str] = {}  # the rule that ends at a node
        self._globs: dict[int, list[tuple[str, str]]] = {}  # the next segment without its ``*``, and the rule
        for path, value in rules.items():
            if has_wild_segment(path):
                self.wild[path] = value
                self._insert(path)
            elif path.endswith("*"):
                self.prefixes[path[:-1]] = value
            else:
                self.exact[path] = value
        for (path, prefix), value in literal.items():
            (self.prefixes if prefix else self.exact).setdefault(path, value)
        self._lengths = sorted({len(prefix) for prefix in self.prefixes}, reverse=True)
        self._exact_order: list[str] = []  # sorted when they are first needed
        self._prefix_order: list[str] = []

    def get(self, rule: str) -> T | None:
        """Return the value for exactly this rule path, without pattern matching."""
        if rule in self.wild:
            return self.wild[rule]
        return self.prefixes.get(rule[:-1]) if rule.endswith("*") else self.exact.get(rule)

    def find(self, path: str) -> T | None:
        """Return the value of the rule that matches ``path``. Leading slashes are ignored."""
        path = path.lstrip("/")
        value = self.exact.get(path)
        return self._match(path) if value is None else value

    def find_for_list(self, path: str) -> T | None:
        """Find the rule for ``path``. If it ends in a slash, rules for the path without the slash also apply.

        Exact rules for either form take precedence over patterns, and the one with the slash comes first. So ``a/+``
        and ``a/b/*`` both take precedence over ``a/*`` when listing ``a/b/``.
        """
        path = path.lstrip("/")
        if not path.endswith("/"):
            return self.find(path)
        bare = path[:-1]
        for value in (self.exact.get(path), self.exact.get(bare)):
            if value is not None:
                return value
        return self._match(path, bare)

    def matching_prefix(self, prefix: str) -> Iterator[T]:
        """Yield the values of all rules that can match a path starting with ``prefix``."""
        prefix = prefix.lstrip("/")
        for length in self._lengths:
            if length <= len(prefix) and (value := self.prefixes.get(prefix[:length])) is not None:
                yield value
        yield from self.partially_matching_prefix(prefix)

    def partially_matching_prefix(self, prefix: str) -> Iterator[T]:
        """Yield the values of the rules that can match some, but not all, paths starting with ``prefix``."""
        prefix = prefix.lstrip("/")
        for rules, ordered in ((self.exact, self._exact_order), (self.prefixes, self._prefix_order)):
            if not ordered:
                ordered += sorted(rules)
            for path in islice(ordered, bisect_left(ordered, prefix), None):
                if not path.startswith(prefix):
                    break
                if path != prefix or rules is self.exact:
                    yield rules[path]
        for path, value in self.wild.items():
            if can_match_prefix(path, prefix):
                yield value

    def _insert(self, path: str) -> None:
        parts, children, node = path.split("/"), self._children, _ROOT_NODE
        glob = parts.pop() if path.endswith("*") else None
        for part in parts:
            node = children.setdefault((node, part), len(children) + 1)
        if glob is None:
            self._ends[node] = path
        else:
            self._globs.setdefault(node, []).append((glob[:-1], path))

    def _match(self, *paths: str) -> T | None:
        """Return the value of the most specific pattern that matches any of these paths."""
        best: _Ranked[T] | None = None
        for path in paths:
            for ranked in self._patterns(path):
                if best is None or ranked[0] > best[0]:
                    best = ranked
        return None if best is None else best[1]

    def _patterns(self, path: str) -> Iterator[_Ranked[T]]:
        """Yield the patterns that match ``path``. Of those without ``+``, yield only the longest."""
        for length in self._lengths:
            if length <= len(path) and (value := self.prefixes.get(path[:length])) is not None:
                # Not ``_rank``: a ``+`` in a literal prefix is not a wildcard, and must not lower its priority.
                text = path[:length].encode()
                yield (len(text), False, 0, len(text), text), value
                break
        if self.wild:
            for rule in self._walk(path):
                yield _rank(rule), self.wild[rule]

    def _walk(self, path: str) -> Iterator[str]:
        """Yield the paths of the rules with ``+`` segments that match ``path``."""
        nodes, children = [_ROOT_NODE], self._children
        for part in path.split("/"):
            for node in nodes:
                for text, rule in self._globs.get(node, ()):
                    if part.startswith(text):
                        yield rule
            nodes = [children[node, key] for node in nodes for key in {part, "+"} if (node, key) in children]
        for node in nodes:
            if node in self._ends:
                yield self._ends[node]


def has_wild_segment(path: str) -> bool:
    """Return whether ``path`` is treated as a rule with ``+``. As in Vault, this includes ``a/+b``."""
    return path == "+" or path.startswith("+/") or "/+" in path


def normalize_slashes(path: str, *, folder: bool) -> str:
    """Collapse repeated slashes, and remove a trailing one unless the path is a ``folder``."""
    if "//" not in path and (folder or path[-1:] != "/"):
        return path
    return "/".join(filter(None, path.split("/"))) + "/" * folder


def specificity(path: str) -> tuple[int, bool, int, int]:
    """Return a sort key for how specific a rule is, to compare rules for different spellings of a path."""
    return _rank(path)[:4]


def can_override(path: str, other: str) -> bool:
    """Return whether the rule ``path`` may take priority over the wildcard rule ``other`` for some request."""
    is_wild = other.endswith("*") or has_wild_segment(other)
    literal_start = other.encode()[: _rank(other)[0]]
    return is_wild and _rank(other) < _rank(path) and path.encode().startswith(literal_start)


def _rank(path: str) -> _Rank:
    """Return a rule path's priority as a sort key, where greater wins. The module docstring lists the criteria."""
    glob = path.endswith("*")
    text = (path[:-1] if glob else path).encode()
    first = text.index(b"+") if has_wild_segment(path) else len(text)
    plus = text.split(b"/").count(b"+")
    return first, not glob, -plus, len(text), text


def can_match_prefix(path: str, prefix: str) -> bool:
    """Return whether a rule with ``+`` segments can match a path starting with ``prefix``."""
    glob = path.endswith("*")
    rule = (path[:-1] if glob else path).split("/")
    *segments, tail = prefix.split("/")
    for index, part in enumerate(segments):
        if index >= len(rule):
            return False
        if glob and index == len(rule) - 1:
            return rule[index] == "+" or part.startswith(rule[index])
        if rule[index] not in ("+", part):
            return False
    if len(rule) <= len(segments):
        return False
    part = rule[len(segments)]
    return part == "+" or part.startswith(tail) or (glob and len(rule) - 1 == len(segments) and tail.startswith(part))

"""Reads the user file of Authelia's file authentication backend, usually ``users_database.yml``."""

from __future__ import annotations

import re
from typing import Any, NamedTuple

import yaml

from ..common.formats.password_hashes import hash_problem
from .errors import CommandError

_USERNAME = re.compile(r"\w(?:[\w.-]{0,126}\w)?", re.ASCII)
_LDAP_SCHEME = re.compile(r"\A\{(?:CRYPT|ARGON2)\}")
_NULLS = ("", "~", "null", "Null", "NULL")
_FALSE, _TRUE = ("", "false", "no", "off"), ("true", "yes", "on")
_TEXT_FIELDS = ("displayname", "email", "password", "disabled")


class User(NamedTuple):
    """``password_hash`` is empty if Caveau cannot verify it."""

    name: str
    full_name: str
    email: str
    password_hash: str
    groups: tuple[str, ...]
    disabled: bool


def parse_users(text: str) -> tuple[list[User], list[str]]:
    """Return the users, and a sentence for each thing that cannot be imported. Raises CommandError."""
    try:
        document = yaml.BaseLoader(text).get_single_data()  # It builds only strings, so "no" stays a name.
    except (yaml.YAMLError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)  # The error's own text would quote a line with a hash.
        raise CommandError(f"The file is not valid YAML{f' in line {mark.line + 1}' if mark else ''}.", 1) from None
    entries = document.get("users") if isinstance(document, dict) else None
    if not isinstance(entries, dict):
        raise CommandError('The file has no "users" section, so it is not the user file of Authelia.', 1)
    users, problems = list[User](), list[str]()
    for name, entry in entries.items():
        try:
            users.append(_parse_user(name, entry, problems))
        except ValueError as error:
            problems.append(f"The user {name}: {error}.")
    return users, problems


def _parse_user(name: str, entry: Any, problems: list[str]) -> User:
    if not _USERNAME.fullmatch(name):
        raise ValueError("a name may have only letters, digits, dots, hyphens and underscores")
    if not isinstance(entry, dict):
        raise ValueError("the entry is not a mapping")
    if "<<" in entry:
        raise ValueError("write out the fields that << merges, which could disable the user")
    fields = {key: value for key, value in entry.items() if value and value not in _NULLS}
    groups = fields.pop("groups", [])
    groups = [groups] if isinstance(groups, str) else groups
    full_name, email, hashed, disabled = texts = [fields.pop(key, "") for key in _TEXT_FIELDS]
    if not isinstance(groups, list) or not all(isinstance(value, str) for value in (*texts, *groups)):
        raise ValueError("a field has the wrong type")
    if disabled.lower() not in _FALSE + _TRUE:
        raise ValueError("disabled must be true or false")
    if fields:
        problems.append(f"These fields of {name}: {', '.join(fields)}.")
    hashed = _LDAP_SCHEME.sub("", hashed.strip())
    if problem := hash_problem(hashed):
        problems.append(f"The password of {name}, whose hash {problem}.")
    groups = tuple({group.lower(): group for group in groups if group}.values())
    return User(name, full_name, email.strip(), "" if problem else hashed, groups, disabled.lower() in _TRUE)

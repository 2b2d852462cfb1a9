"""The OpenAPI operation names and responses of each engine."""

import re
from functools import cache
from importlib.resources import files

from ...framework.help.operation_names import Names
from .mounts import MountEntry

_TYPE_ALIASES = {"auth/oidc": "auth/jwt", "mounts/openldap": "mounts/ldap", "mounts/generic": "mounts/kv-v1"}


def operation_names(entry: MountEntry) -> Names:
    """Return the OpenAPI operation names of a mount. For an engine that Vault lacks, they start with its type."""
    kind = entry.type.removeprefix("ns_")
    if kind == "kv":
        kind = f"kv-v{(entry.options or {}).get('version') or 1}"
    key = f"{entry.table}/{kind}"
    return _load_vault_names().get(_TYPE_ALIASES.get(key, key)) or Names(kind)


@cache
def _load_vault_names() -> dict[str, Names]:
    """Load the operation names of Vault's engines from the bundled files, by table and mount type."""
    responses = {kind: lines for kind, _, lines in _sections("operation_answers.txt")}
    return {
        kind: Names.parse(prefix, lines, responses.get(kind, ""))
        for kind, prefix, lines in _sections("operation_names.txt")
    }


def _sections(file: str) -> list[tuple[str, str, str]]:
    """Parse a bundled file into sections: the mount type, the rest of the heading, and the body."""
    text = files(__package__).joinpath(file).read_text()
    return re.findall(r"^\[(.+)\] ?(.*)\n((?:[^[].*\n)*)", text, re.MULTILINE)

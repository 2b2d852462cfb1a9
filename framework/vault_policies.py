"""Finds what Vault rejects in an ACL policy that Caveau accepts, for a dev server's log (see ``leniency``)."""

import contextlib
import re

from ..common.formats import hcl
from .leniency import is_compared_with_vault, vault_would_reject
from .vault_types import duration_problem

_OPENBAO_KEYS = ("expiration", "list_scan_response_keys_filter_path", "pagination_limit")


def check_policy(text: str) -> None:
    """Call ``vault_would_reject`` for each problem in a valid policy."""
    if not is_compared_with_vault():
        return
    vault_would_reject("the policy starts with a byte order mark", when=text.startswith("\ufeff"))
    with contextlib.suppress(hcl.HclError):  # Caveau may read an unusual block differently
        _check_document(text)


def _check_document(text: str) -> None:
    document = hcl.parse(text)
    if hcl.is_json(text.removeprefix("\ufeff")):
        stanzas = [block for _, block, _ in document.blocks("path", 1)]
    else:
        stanzas = [item.value for item in document.all("path") if isinstance(item.value, hcl.Block)]
        _check_repetitions(document, text.split("\n"))
    for item in (item for stanza in stanzas for item in stanza.items):
        if item.key in _OPENBAO_KEYS:
            vault_would_reject(f"the policy uses {item.key}, which Vault lacks")
        elif item.key == "capabilities" and isinstance(item.value, list):
            # Neither server reads a list beyond deny.
            end = item.value.index("deny") if "deny" in item.value else len(item.value)
            vault_would_reject("the policy has the capability scan, which Vault lacks", when="scan" in item.value[:end])
        elif item.key == "control_group" and isinstance(item.value, hcl.Block):
            for _, factor, _ in item.value.blocks("factor", 1):
                has_approvals = all(any(identity.all("approvals")) for _, identity, _ in factor.blocks("identity"))
                vault_would_reject("a factor of a control group needs approvals", when=not has_approvals)
        elif item.key.endswith("_wrapping_ttl") and isinstance(item.value, str):
            problem = duration_problem(item.value)
            vault_would_reject(f"{item.key} in the policy {problem}", when=bool(problem))


def _check_repetitions(block: hcl.Block, lines: list[str]) -> None:
    """Find attributes that are set twice. A block may be repeated, unless it is written with an equals sign."""
    seen = set()
    for item in block.items:
        if isinstance(item.value, hcl.Block):
            _check_repetitions(item.value, lines)
            if not re.search(rf'{re.escape(item.key)}"?\s*=', "".join(lines[item.line - 1 : item.line])):
                continue
        vault_would_reject(f"the policy sets an attribute twice, on line {item.line}", when=item.key in seen)
        seen.add(item.key)

"""The modules that are mutated, and the tests that must kill their mutants."""

from __future__ import annotations

from typing import NamedTuple


class Target(NamedTuple):
    modules: list[str]
    tests: list[str]  # below ``tests/``; only quick tests that run the modules in their own process count


def _files(directory: str, names: str) -> list[str]:
    return [f"{directory}/{name}.py" for name in names.split()]


TARGETS = {
    "barrier": Target(
        _files("storage", "barrier keyring"),
        _files("storage", "test_barrier test_barrier_at_rest test_keyring"),
    ),
    "seals": Target(
        ["storage/shamir.py", *_files("storage/seals", "shamir static group keeper")],
        ["storage/test_shamir.py", *_files("storage/seals", "test_shamir test_static test_group test_keeper")],
    ),
    "unseal": Target(
        _files("server/seal", "shares root_key unseal"),
        _files("server/seal", "test_shares test_root_key test_unseal test_migration"),
    ),
    "rekey": Target(
        _files("server/seal", "init rekey generate_root"),
        _files("server/seal", "test_init test_rekey test_generate_root test_attempts test_pgp"),
    ),
    "raft": Target(
        _files("storage/raft/consensus", "election pysyncobj_adapter replication"),
        _files(
            "storage/raft/consensus", "test_raft_paper test_raft test_election test_replication test_pysyncobj_adapter"
        ),
    ),
    "tokens": Target(
        _files("server/tokens", "entry tokens token_trees accessors"),
        _files("server/tokens", "test_entry test_accessors test_token_store test_frontier test_tokens"),
    ),
    "leases": Target(
        [*_files("server/leases", "lease leases revocations"), "server/expiry/ttl.py"],
        [*_files("server/leases", "test_lease test_records"), "server/expiry/test_ttl.py"],
    ),
    "wrapping": Target(
        ["server/requests/wrapping.py"],
        _files("server/requests", "test_wrapping test_wrapped_responses"),
    ),
    "acl": Target(
        _files("server/policy", "acl paths grant templating respelled"),
        _files("server/policy", "test_acl test_decisions test_paths test_respelled test_templating"),
    ),
    "grants": Target(["server/policy/kv_grants.py"], ["server/policy/test_kv_grants.py"]),
    "authorization": Target(
        ["server/pipeline/authorization.py", "server/requests/subrequests.py"],
        ["server/pipeline/test_authorization.py", "server/requests/test_further.py"],
    ),
}

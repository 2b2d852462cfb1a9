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
        _files("server/seal", "shares root_key unseal init rekey generate_root"),
        ["server/seal"],
    ),
    "raft": Target(
        _files("storage/raft", "election rules replication"),
        _files("storage/raft", "test_raft test_election test_replication test_rules"),
    ),
    "tokens": Target(
        _files("server/tokens", "entry tokens token_trees accessors"),
        ["server/tokens", "server/logins/test_token_auth.py"],
    ),
    "leases": Target(
        [*_files("server/leases", "lease leases revocations"), "server/expiry/ttl.py"],
        ["server/leases", "server/expiry/test_ttl.py"],
    ),
    "wrapping": Target(
        ["server/requests/wrapping.py"],
        ["server/requests/test_wrapping.py", "server/sys/test_wrapping.py"],
    ),
    "acl": Target(
        _files("server/policy", "acl paths grant templating"),
        _files("server/policy", "test_acl test_templating test_spellings"),
    ),
    "authorization": Target(
        ["server/pipeline/authorization.py", "server/requests/further.py"],
        ["server/pipeline", "server/test_further_requests.py"],
    ),
}

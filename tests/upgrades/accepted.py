"""The only ways in which the current commit may be incompatible with a previous release.

A change belongs here only if it closes a security hole or corrects a wrong result. That Vault behaves differently is
not a reason. If operators have to act, describe that in docs/upgrading.md too, and add its title to ``LISTED``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Accepted:
    """``pattern`` is searched in the description of a regression. ``releases`` are those that behaved differently.

    The entries of ``LISTED`` need neither.
    """

    reason: str
    pattern: str = ""
    releases: tuple[str, ...] = ("8a6bddb",)


class SecurityFix(Accepted): ...


class CorrectedResult(Accepted): ...


class ReleasesDiffer(Accepted):
    """Two releases contradict each other, and the later one is kept. No new entry can be of this kind."""


class Compatible(Accepted):
    """Operators may notice the change, but everything that worked still works."""


class Unjustified(Accepted):
    """A known break of the promise, which should be undone. No new entry can be of this kind."""


RESPONSES = (
    CorrectedResult(
        "writing config/ca again replaced the CA key, so that hosts rejected all new certificates",
        r"POST \$ssh/config/ca .* => fails with 400 .*keys are already configured",
    ),
    CorrectedResult(
        "an empty patch of a secret that does not exist reported success",
        r"PATCH \$kv2/metadata/zq-\$n => fails with 404",
    ),
    CorrectedResult(
        "imported keys now derive with HKDF, which has no kdf_mode: Vault could not decrypt their ciphertexts",
        r"GET \$transit/keys/d => lacks data\.kdf_mode",
    ),
    ReleasesDiffer(
        "since c20ecf6a, the OpenAPI document has its schemas in components, and Vault's names for paths",
        r"(sys/internal/specs/openapi|\?help=).* => lacks (openapi\.)?paths\./",
    ),
)
CONFIGURATIONS: tuple[Accepted, ...] = ()
PYTHON_API = (
    CorrectedResult("a route without a template silently declared nothing", r" now requires template$", ("c20ecf6a",)),
    ReleasesDiffer(
        "c20ecf6a inserted a field before the last ones, which are passed as keywords",
        r"\.(Auth no longer takes (group_aliases|internal)|Response no longer takes stream) at position",
    ),
)

# The changes that docs/upgrading.md lists for the releases after 0.2.0, by their bold titles.
LISTED = {
    # OIDC
    "Only a direct login gets a refresh token": SecurityFix(
        "a child token could outlive itself through a refresh token"
    ),
    "OIDC credentials end with their login": SecurityFix(
        "a code or access token survived a logout or a password reset"
    ),
    "Deleting an auth role ends its refresh tokens": SecurityFix("access outlived the role that gave it"),
    "Templates cannot set `sid` or `azp`": SecurityFix("a template could forge the session or the client of a token"),
    "Redirect URIs are compared strictly": SecurityFix("a code could be sent to an address that was not registered"),
    "The provider follows more request parameters": CorrectedResult(
        "a client got its code in the wrong place, or for a user whom it had ruled out"
    ),
    "Every authorization response names its issuer": CorrectedResult(
        "RFC 9207 requires iss for all clients or none, and RFC 6749 has no invalid_grant at this endpoint"
    ),
    "A reused authorization code revokes its access token": SecurityFix("the thief of a code kept their access"),
    "Applications in the browser need no CORS settings": CorrectedResult(
        "such applications could not log in, and allowing their origin locked out the web UI"
    ),
    # Users
    "A new setup names the administrator's entity `admin`": Compatible("existing servers are not changed"),
    "More events revoke credentials": SecurityFix("credentials outlived the access of their holder or issuer"),
    "Offboarding covers disabled userpass mounts": SecurityFix("restoring the mount let an offboarded user log in"),
    "A recreated userpass user or AppRole cannot renew the old one's tokens": SecurityFix(
        "a new account extended the sessions of a deleted one"
    ),
    "A child token depends on its creator's entity": SecurityFix("a disabled user kept access through such a token"),
    "A userpass login cannot reach sessions from other auth methods": SecurityFix(
        "a policy for one account reached the sessions of others"
    ),
    # Login and passkeys
    "Changing the logins of a user who has MFA needs `admin-destroy` or `admin-generate`": SecurityFix(
        "identity permissions were enough to remove a second factor"
    ),
    "Users need a direct login and a current factor to change their own": SecurityFix(
        "a stolen token was enough to replace a second factor"
    ),
    "Resetting a password or deleting a userpass account keeps the user's passkeys": SecurityFix(
        "a password reset also removed the second factor"
    ),
    "An invitation creates a required passkey only for a new user": SecurityFix(
        "an invitation's issuer could enroll a second factor for another user"
    ),
    "`caveau mfa require` keeps the requirement of a disabled auth method": SecurityFix(
        "a restored auth method required no second factor"
    ),
    "Invalid passkey responses are rejected": SecurityFix(
        "the user handle was not checked, and a few bytes of CBOR could block the server"
    ),
    "A passkey `rp_id` cannot be a public suffix": CorrectedResult("it was accepted, but browsers created no passkey"),
    "A newly invited user who has no password cannot remove their last passkey": CorrectedResult(
        "the user was locked out"
    ),
    # Policies and grants
    "A `deny` always beats a grant": SecurityFix("a rule with higher priority hid a deny from grants"),
    "Grants follow a move only if the caller may change them": SecurityFix("a move could widen a user's access"),
    "A remount or KV upgrade is rejected if its grants cannot follow": SecurityFix(
        "grants followed the mount, and deny rules stayed behind"
    ),
    "Converting generated policies skips those that overlap another policy": SecurityFix(
        "the conversion dropped a restriction that came from the priority of rules"
    ),
    "Listing grant holders needs `read` on `sys/policies/acl/grant-ID`": SecurityFix(
        "the list revealed holders whose grants the caller may not read"
    ),
    "A templated rule with a forbidden slash or wildcard in its value denies its path": SecurityFix(
        "a crafted value made a restricting rule disappear"
    ),
    # PKI
    "OCSP reports a revocation for all issuers with the same name and key": SecurityFix(
        "a revoked certificate was good again after its CA was reissued with another key identifier"
    ),
    # Kubernetes and Helm
    "A Kubernetes login is renewed only while its service account exists": SecurityFix(
        "a token outlived its deleted service account"
    ),
    "`helm test` fails if an unsealed server does not respond through its Service": CorrectedResult(
        "the test passed although clients could not connect"
    ),
    # Clusters and PostgreSQL
    "A node that has lost its cluster or database accepts no token": SecurityFix("such a node accepted revoked tokens"),
    "`sys/health` returns 474 on such a node": CorrectedResult(
        "a node that could serve nothing reported that it was healthy"
    ),
    "A server needs a writable database to serve reads": SecurityFix(
        "it served stale reads, and accepted tokens that its replacement had revoked"
    ),
    "`channel_binding=require` is rejected": SecurityFix("the setting was accepted, but no channel binding took place"),
    "`PGSSLROOTCERT` names the only trusted CA, and `PGCHANNELBINDING` is enforced": SecurityFix(
        "restrictions on the connection were not enforced"
    ),
    "Connection settings follow `psql`": CorrectedResult(
        "settings were silently ignored, so a URL could reach another database than it does with psql"
    ),
    "Each server keeps two or three connections open": Compatible("they are reserved for a takeover"),
    "A request that waits ten seconds for a database lock returns 503": SecurityFix(
        "waiting requests used up the database's connections, and locked out every other application"
    ),
    "A server without `ha_enabled` waits for its database at startup": Compatible(
        "the server used to exit with an error"
    ),
    "A Raft leader that steps down waits for an election timeout": CorrectedResult(
        "a deposed leader campaigned before it could hear from its successor"
    ),
    # Repair of damaged storage
    "A repair restores whole objects": SecurityFix("a repair could make a revoked certificate valid"),
    "Older versions of entries that can grant access need `-allow-older`": SecurityFix(
        "a repair could bring back access that had been removed"
    ),
    "`operator repair` leaves lost entries marked as damaged": SecurityFix(
        "deleting a lost entry could remove a restriction unnoticed"
    ),
    "`operator repair` does not reconstruct damaged SQLite pages": Unjustified(
        "simplifies the repair, but loses entries that it used to recover in rare cases"
    ),
    "`operator verify` reports missing entries, and its repair reports lost writes": CorrectedResult(
        "incomplete objects and unreachable data were reported as intact"
    ),
    "A single node does not start on a backup that is mixed with a newer write-ahead log": CorrectedResult(
        "the server served a mixture of old and new pages"
    ),
    "A single node keeps a second encrypted keyring in `unseal-copy`": Compatible("adds a file"),
    "`setup -new-password` checks that `admin` can log in": CorrectedResult(
        "the command reported success for a login that did not work"
    ),
    "An `initialize` block can use `sys/raw`": Compatible("such a request used to fail, and no token gains the route"),
    # Command line and agent
    "The CLI keeps its token in the file that `BAO_TOKEN_PATH` names": CorrectedResult(
        "the variable was ignored, so the CLI sent one server's token to another"
    ),
    "An agent's file sink applies `uid` and `gid`": CorrectedResult(
        "the token file had another owner than the configured one"
    ),
    "`kv export` and Export .env fail if a shell could run a command from the file": SecurityFix(
        "the author of a secret could run commands as the user who sourced the file"
    ),
    "PGP keys that take too long to process are rejected": SecurityFix(
        "a request without a token could block the server"
    ),
    "`auth/github/map` returns an empty `value` if one was written": CorrectedResult(
        "a read omitted the value that was written"
    ),
    # Python plugins and test fixtures
    "Old plugin names cause a `DeprecationWarning`": Compatible("the old names keep working"),
    "The fixtures `caveau` and `caveau_server` no longer share changes": CorrectedResult(
        "a test that used one fixture erased the data of the other"
    ),
    "An injected fault that no request triggers causes an `UnusedFaultWarning`": CorrectedResult(
        "a test passed without exercising the fault that it injected"
    ),
}


def unexplained(release: str, regressions: Iterable[str], accepted: Sequence[Accepted]) -> list[str]:
    """Return the regressions since ``release`` that no entry accepts, and the entries that accept none."""
    entries = [entry for entry in accepted if release in entry.releases]
    problems, used = [], set()
    for regression in regressions:
        matching = {entry for entry in entries if re.search(entry.pattern, regression)}
        used |= matching
        if not matching:
            problems.append(f"since {release}: {regression}")
    return problems + [f"unused for {release}: {entry}" for entry in entries if entry not in used]

"""Roles from newer servers can have restrictions that this server does not support. Dropping them would make a role
more permissive.
"""

import pytest
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount

NEWER = {"allowed_moons": ["io"]}
ROLES = {
    "azure": {
        "roles/a": {"azure_roles": [], **NEWER},
        "static-roles/a": {"application_object_id": "a", **NEWER},
    },
    "consul": {"policy/a": {"policies": ["a"], **NEWER}},
    "gcp": {
        "roleset/a": {"AccountId": {"EmailOrId": "a", "Project": "a"}, "SecretType": "access_token", **NEWER},
        "static-account/a": {"EmailOrId": "a", "Project": "a", "SecretType": "access_token", **NEWER},
        "impersonated-account/a": {"EmailOrId": "a", "Project": "a", "TokenScopes": ["a"], **NEWER},
    },
    "ldap": {
        "role/a": {"creation_ldif": "dn: a", **NEWER},
        "static-role/a": {"static_account": {"username": "a", "rotation_period": 10**12, **NEWER}},
        "library/a": {"service_account_names": ["a"], **NEWER},
    },
    "nomad": {"role/a": {"policies": ["a"], "type": "client", **NEWER}},
    "rabbitmq": {"role/a": {"tags": "administrator", **NEWER}},
}


@pytest.mark.parametrize("engine", ROLES)
async def test_a_role_with_an_unknown_restriction_is_not_migrated(engine):
    server = await Server().start()
    report = await adopt_mount(server, engine, ROLES[engine])
    assert len(report.warnings) == len(ROLES[engine])
    assert {skipped.reason for skipped in report.warnings} == {
        "migrating it would grant more access than before, because this server does not support allowed_moons"
    }
    await server.seal()

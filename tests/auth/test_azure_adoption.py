"""Azure identities still log in after a migration from Vault."""

import time

from caveau.tests.support.adopting import adopt_mount

from .adopted import renew
from .microsoft import CLIENT, RESOURCE, TENANT
from .test_azure import login, microsoft  # noqa: F401

ZERO = "0001-01-01T00:00:00Z"
CONFIG = {"tenant_id": TENANT, "resource": RESOURCE, "environment": "", "client_id": CLIENT, "client_secret": "old",
          "client_secret_key_id": "1", "new_client_secret": "s3cret", "new_client_secret_created": ZERO,
          "root_password_ttl": 0, "root_password_expiration_date": ZERO, "retry_delay": 5 * 10**9,
          "rotation_period": 30 * 86400 * 10**9}  # fmt: skip
ROLE = {"bound_service_principal_ids": ["oid-1"], "bound_group_ids": None, "token_policies": ["p"],
        "token_ttl": 60 * 10**9}  # fmt: skip


async def test_configuration_and_roles(server, microsoft):  # noqa: F811
    report = await adopt_mount(server, "azure", {"config": CONFIG, "role/r": ROLE}, table="auth")
    assert not report.warnings
    data = (await server.call("read", "auth/azure/config")).data
    assert (data["root_password_ttl"], data["retry_delay"]) == (4380 * 3600, 5 * 10**9)
    engine = server.tenant.router.get("auth/azure/").engine
    assert (await engine.context.system.transact(engine.config)).client_secret == "s3cret"  # from a pending rotation
    endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), microsoft.address)
    await server.call("update", "auth/azure/config", {"client_secret": "s3cret", **endpoints})
    server.clock.advance(time.time() - server.clock.time())
    auth = await login(server, microsoft.token())
    assert (auth["policies"], auth["lease_duration"]) == (("default", "p"), 60)
    assert (await renew(server, "azure", {"role": "r"}, {"role": "r"})).ttl == 60
    server.clock.advance(30 * 86400)
    await server.reap()
    server.clock.advance(61)
    await server.reap()
    (name,) = microsoft.secrets
    assert name.startswith("vault-")

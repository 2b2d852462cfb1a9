"""The RabbitMQ secrets engine with hvac and with the requests of the Terraform provider."""

import json

import hvac
import pytest
from caveau.tests.support.rabbitmq import PASSWORD, ROOT, RabbitMq

FULL = {"configure": ".*", "write": ".*", "read": ".*"}
TOPIC = {"write": "^orders", "read": ".*"}


def test_roles_and_users(root: hvac.Client, name: str, rabbitmq: RabbitMq) -> None:
    root.sys.enable_secrets_engine("rabbitmq", path=name)
    engine, mount_args = root.secrets.rabbitmq, {"mount_point": name}
    with pytest.raises(hvac.exceptions.InvalidRequest, match="missing connection_uri"):
        engine.configure(**mount_args)
    assert engine.configure(rabbitmq.uri, ROOT, PASSWORD, **mount_args).status_code == 204
    assert engine.configure_lease(1800, 3600, **mount_args).status_code == 204
    topics = {"/": {"amq.topic": TOPIC}}
    engine.create_role("r", "management", json.dumps({"/": FULL}), json.dumps(topics), **mount_args)
    assert engine.read_role("r", **mount_args)["data"] == {
        "tags": "management",
        "vhosts": {"/": FULL},
        "vhost_topics": topics,
    }
    credentials = engine.generate_credentials("r", **mount_args)
    assert credentials["lease_duration"] == 1800
    assert credentials["data"]["username"].startswith("token-")
    assert rabbitmq.login(**_login_arguments(credentials))
    root.sys.revoke_lease(credentials["lease_id"])
    last = engine.generate_credentials("r", **mount_args)
    root.sys.disable_secrets_engine(name)  # This waits until all users have been removed from RabbitMQ.
    assert not any(rabbitmq.login(**_login_arguments(response)) for response in (credentials, last))


def _login_arguments(credentials: dict[str, dict[str, str]]) -> dict[str, str]:
    return {"user": credentials["data"]["username"], "password": credentials["data"]["password"]}


def test_terraform(root: hvac.Client, name: str, rabbitmq: RabbitMq) -> None:
    """``vault_rabbitmq_secret_backend`` and ``..._role``: create, read back, change, delete."""
    tune = {"default_lease_ttl": "0s", "max_lease_ttl": "0s"}
    root.adapter.post(f"/v1/sys/mounts/{name}", json={"type": "rabbitmq", "description": "", "config": tune})
    connection = {"connection_uri": rabbitmq.uri, "username": ROOT, "password": PASSWORD, "verify_connection": True,
                  "username_template": "", "password_policy": ""}  # fmt: skip
    for template in ("", "{{.RoleName}}-{{random 20}}"):
        root.write_data(f"{name}/config/connection", data={**connection, "username_template": template})
    for vhosts, topics in (({}, {}), ({"/": FULL}, {}), ({"/": FULL}, {"/": {"amq.topic": TOPIC}})):
        sent = {"tags": "", "vhosts": json.dumps(vhosts), "vhost_topics": json.dumps(topics)}
        root.write_data(f"{name}/roles/web", data=sent)
        role = root.read(f"{name}/roles/web")["data"]
        assert (role["tags"], role["vhosts"] or {}, role["vhost_topics"] or {}) == ("", vhosts, topics)
    assert root.read(f"{name}/creds/web")["data"]["username"].startswith("web-")
    root.delete(f"{name}/roles/web")
    assert root.read(f"{name}/roles/web") is None
    root.sys.disable_secrets_engine(name)

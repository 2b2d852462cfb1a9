"""The LDAP secrets engine with the calls in hvac's own tests and the requests of the Terraform provider."""

import hvac
import pytest
from hvac.exceptions import InvalidPath, InvalidRequest

from ..auth.directory import BASE, MANAGER, MANAGER_PASSWORD

pytestmark = pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
SERVICES = f"ou=services,{BASE}"


@pytest.fixture
def manager(ldap):
    """The bind account's settings. Its password is restored after the test, which may rotate it."""
    yield {"binddn": MANAGER, "bindpass": MANAGER_PASSWORD, "url": ldap.url}
    ldap.set_password(MANAGER, MANAGER_PASSWORD)


def test_static_roles(root: hvac.Client, name: str, manager) -> None:
    root.sys.enable_secrets_engine("ldap", path=name)
    engine, mount_args = root.secrets.ldap, {"mount_point": name}
    assert engine.configure(**manager, **mount_args).status_code == 204
    data = engine.read_config(**mount_args)["data"]
    assert (data["url"], data["binddn"]) == (manager["url"], MANAGER)
    assert engine.rotate_root(**mount_args).status_code == 204
    one, two = f"uid=one,{SERVICES}", f"uid=two,{SERVICES}"
    assert engine.create_or_update_static_role("a", "one", one, "24h", **mount_args).status_code == 204
    with pytest.raises(InvalidRequest):
        engine.create_or_update_static_role("already-managed", "one", **mount_args)
    with pytest.raises(InvalidPath):
        engine.read_static_role("already-managed", **mount_args)
    data = engine.read_static_role("a", **mount_args)["data"]
    assert (data["username"], data["dn"], data["rotation_period"]) == ("one", one, 86400)
    first = engine.generate_static_credentials("a", **mount_args)["data"]["password"]
    assert engine.rotate_static_credentials("a", **mount_args).status_code == 204
    assert engine.generate_static_credentials("a", **mount_args)["data"]["last_password"] == first
    engine.create_or_update_static_role("b", "two", two, 86400, **mount_args)
    assert engine.list_static_roles(**mount_args)["data"]["keys"] == ["a", "b"]
    assert engine.delete_static_role("b", **mount_args).status_code == 204
    for call in (engine.rotate_root, engine.list_static_roles):
        with pytest.raises(InvalidPath):
            call(mount_point="invalid")


def test_terraform_reads_back_what_it_wrote(root: hvac.Client, name: str, manager) -> None:
    """Otherwise every Terraform plan would show changes."""

    def write_and_verify(path: str, **settings: object) -> None:
        root.adapter.post(f"/v1/{name}/{path}", json=settings)
        data = root.adapter.get(f"/v1/{name}/{path}")["data"]
        assert {key: data[key] for key in settings if key != "bindpass"} == {
            key: value for key, value in settings.items() if key != "bindpass"
        }

    root.sys.enable_secrets_engine("ldap", path=name)
    config = {"userdn": SERVICES, "userattr": "uid", "schema": "openldap", "connection_timeout": 30,
              "insecure_tls": False, "starttls": False, "skip_static_role_import_rotation": False}  # fmt: skip
    write_and_verify("config", **manager, **config)
    root.secrets.ldap.rotate_root(mount_point=name)
    # without bindpass
    write_and_verify("config", **config | {"binddn": MANAGER, "url": manager["url"], "request_timeout": 20})
    write_and_verify("static-role/a", username="one", rotation_period=3600)
    write_and_verify("static-role/a", username="one", rotation_period=7200)
    write_and_verify("library/ops", service_account_names=["two", "three"], ttl=3600, max_ttl=86400)
    ldif = f"dn: uid={{{{.Username}}}},{SERVICES}\n"
    creation = f"{ldif}objectClass: account\nobjectClass: simpleSecurityObject\nuserPassword: {{{{.Password}}}}\n"
    write_and_verify(
        "role/web", creation_ldif=creation, deletion_ldif=f"{ldif}changetype: delete\n", default_ttl=60, max_ttl=120
    )
    for path in ("role/web", "static-role/a", "library/ops"):
        root.adapter.delete(f"/v1/{name}/{path}")
        with pytest.raises(InvalidPath):
            root.adapter.get(f"/v1/{name}/{path}")
    root.sys.disable_secrets_engine(name)

"""Operations have the names that Vault 2.0.1 gives them in its OpenAPI document."""

import pytest
from caveau.framework.help.openapi import document, paths
from caveau.framework.help.operation_names import shape_of
from caveau.server.mounts import plugins
from caveau.server.mounts.mounts import MountEntry
from caveau.server.mounts.operation_names import operation_names


@pytest.mark.parametrize(
    ("table", "type_", "path", "method", "name"),
    [
        ("mounts", "transit", "keys/", "get", "transit-list-keys"),
        ("mounts", "transit", "keys/{name}", "post", "transit-create-key"),
        ("mounts", "transit", "keys/{name}/rotate", "post", "transit-rotate-key"),
        ("mounts", "pki", "roles/{name}", "patch", "pki-patch-role"),
        ("mounts", "pki", "config/urls", "post", "pki-configure-urls"),
        ("mounts", "pki", "issue/{role}", "post", "pki-issue-with-role"),
        ("mounts", "pki", "roles/{role}/acme/new-order", "post", "pki-write-roles-role-acme-new-order"),
        ("mounts", "rabbitmq", "roles/{name}", "delete", "rabbit-mq-delete-role"),
        ("auth", "approle", "role/{role_name}/secret-id", "post", "app-role-write-secret-id"),
        ("auth", "approle", "role/{role_name}/token-ttl", "get", "app-role-read-token-ttl"),
        ("auth", "oidc", "config", "get", "jwt-read-configuration"),
        ("auth", "userpass", "login/{username}", "post", "userpass-login"),
    ],
)
def test_operations_have_vaults_names(table, type_, path, method, name):
    engine = plugins.load("auth" if table == "auth" else "secret", type_)
    names = operation_names(MountEntry("here/", type_, table))
    items = document(paths(engine, "", table, names=names), "1")["paths"]
    shapes = {shape_of(template): item for template, item in items.items()}
    assert shapes[shape_of(f"/{path}")][method]["operationId"] == name


def test_an_engine_that_vault_does_not_have_is_named_after_its_type():
    assert (
        operation_names(MountEntry("here/", "notes")).operation_id("read", "pages/{name}", alone=False)
        == "notes-read-page"
    )

"""Tests for parsing resource names, and for adding role bindings to their IAM policies."""

import pytest
from caveau.clouds.gcp.config import GoogleConfig
from caveau.common.errors import InvalidRequest
from caveau.engines.gcp.resources import parse
from caveau.tests.auth.google import WEB

from .conftest import CONDITION, PROJECT

STORAGE = "/storage/v1/b/pictures"
MEMBER = f"serviceAccount:{WEB}"


@pytest.mark.parametrize(("name", "service", "path"), [
    ("//cloudresourcemanager.googleapis.com/projects/shop", "cloudresourcemanager", "/v3/projects/shop"),
    ("organizations/9", "cloudresourcemanager", "/v3/organizations/9"),
    ("https://cloudresourcemanager.googleapis.com/v1/projects/shop", "cloudresourcemanager", "/v1/projects/shop"),
    ("//storage.googleapis.com/pictures", "storage", STORAGE),
    ("//storage.googleapis.com/projects/_/buckets/pictures", "storage", STORAGE),
    ("https://www.googleapis.com/storage/v1/b/pictures", "storage", STORAGE),
    ("//storage.googleapis.com/buckets/pictures/objects/a/b.png", "storage", f"{STORAGE}/o/a%2Fb.png"),
    ("https://www.googleapis.com/compute/v1/projects/shop/zones/z/instances/web-1", "compute",
     "/compute/v1/projects/shop/zones/z/instances/web-1"),
    ("//compute.googleapis.com/projects/shop/global/images/web", "compute",
     "/compute/v1/projects/shop/global/images/web"),
    ("projects/shop/serviceAccounts/web@shop.iam.gserviceaccount.com", "iam",
     "/v1/projects/shop/serviceAccounts/web@shop.iam.gserviceaccount.com"),
    ("//bigtable.googleapis.com/projects/p/instances/i/tables/t", "bigtableadmin",
     "/v2/projects/p/instances/i/tables/t"),
    ("//run.googleapis.com/projects/p/locations/l/services/s", "run", "/v1/projects/p/locations/l/services/s"),
])  # fmt: skip
def test_names_of_resources(name, service, path):
    resource = parse(name)
    assert (resource.service, resource.path) == (service, path)


@pytest.mark.parametrize(
    "name",
    [
        "",
        "shop",
        "projects/",
        "projects/../x",
        "trucks/1",
        "//example.com/projects/shop",
        "http://127.0.0.1/projects/shop",
        "//iam.googleapis.com@example.com/projects/shop",
        "https://iam.googleapis.com/v1/projects/shop?x=1",
        "//iam.googleapis.com:443/projects/shop",
        "projects/shop\n",
        "projects/" + "x" * 3000,
    ],
)
def test_invalid_resource_names_are_rejected(name):
    with pytest.raises(InvalidRequest, match="invalid resource"):
        parse(name)


async def bind(server, **roles):
    text = "\n".join(f'resource "{name}" {{ roles = ["{role}"] }}' for name, role in roles.items())
    settings = {"service_account_email": WEB, "secret_type": "service_account_key", "bindings": text}
    await server.call("update", "gcp/static-account/web", settings)


async def test_every_service_gets_its_roles_in_its_own_way(server, cloud):
    """Unrelated bindings stay unchanged, including those with conditions."""
    others = [{"role": "roles/viewer", "members": ["group:ops@example.com"], "condition": CONDITION}]
    policy_paths = {
        "//storage.googleapis.com/pictures": "storage/storage/v1/b/pictures",
        "projects/shop/zones/z/instances/web": "compute/compute/v1/projects/shop/zones/z/instances/web",
        "projects/shop/secrets/db": "secretmanager/v1/projects/shop/secrets/db",
        "projects/shop/instances/i/databases/d": "spanner/v1/projects/shop/instances/i/databases/d",
        f"projects/shop/serviceAccounts/{WEB}": f"iam/v1/projects/shop/serviceAccounts/{WEB}",
    }  # fmt: skip
    for policy_path in policy_paths.values():
        cloud.add_policy(policy_path, *others)
    await bind(server, **dict.fromkeys(policy_paths, "roles/viewer"))
    assert [cloud.members(policy_path, "roles/viewer") for policy_path in policy_paths.values()] == [[MEMBER]] * len(
        policy_paths
    )
    await server.call("delete", "gcp/static-account/web")
    assert [cloud.policies[policy_path]["bindings"] for policy_path in policy_paths.values()] == [others] * len(
        policy_paths
    )


async def test_datasets_have_a_list_instead_of_a_policy(server, cloud):
    policy_path = "bigquery/bigquery/v2/projects/shop/datasets/sales"
    others = [{"role": "OWNER", "userByEmail": "ada@example.com"}, {"role": "READER", "specialGroup": "projectReaders"}]
    cloud.datasets[policy_path] = {"etag": "e1", "access": [*others]}
    await bind(server, **{"//bigquery.googleapis.com/projects/shop/datasets/sales": "roles/bigquery.dataViewer"})
    assert cloud.datasets[policy_path]["access"] == [*others, {"role": "READER", "userByEmail": WEB}]
    await server.call("delete", "gcp/static-account/web")
    assert cloud.datasets[policy_path]["access"] == others


async def test_concurrent_policy_changes_are_kept(server, cloud):
    new = {"role": "roles/browser", "members": ["user:bob@example.com"]}

    def interfere(step):
        if step.startswith("before") and "setIamPolicy" in step:
            cloud.google.watch = lambda step: None
            cloud.policies[PROJECT].update(etag="another", bindings=[*cloud.policies[PROJECT]["bindings"], new])

    cloud.google.watch = interfere
    await bind(server, **{"projects/shop": "roles/browser"})
    assert cloud.members(PROJECT, "roles/browser") == ["user:bob@example.com", MEMBER]


@pytest.mark.parametrize(
    ("location", "host"),
    [
        ("locations/europe-west3/", "secretmanager.europe-west3.rep"),
        ("", "secretmanager"),
        ("locations/a.b/", "secretmanager"),
    ],
)
def test_a_regional_secret_is_at_its_regions_host(location, host):
    endpoint = parse(f"projects/shop/{location}secrets/db").endpoint
    assert GoogleConfig().url(endpoint) == f"https://{host}.googleapis.com"
    assert GoogleConfig(custom_endpoint={"secretmanager": "proxy.example"}).url(endpoint) == "https://proxy.example"

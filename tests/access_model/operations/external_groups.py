"""Logins through an identity provider, which decides who is in the external group ``staff``."""

import jwt
from caveau.tests.access_model import events, logins
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.exceptions import MayBeEasier
from caveau.tests.access_model.policies import STAFF
from caveau.tests.access_model.world import Account
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


class _Provider:
    """Its only user has the entity of ``reader``, who also has passwords."""

    def __init__(self, world):
        root, self.key = world.client.root, ec.generate_private_key(ec.SECP256R1())
        self.account = Account("sso", mount := world.enable_auth("sso", "jwt"), "ann", {}, None)
        world.auth_mounts.append(mount)
        public_key = self.key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        root("update", "auth/sso/config", jwt_validation_pubkeys=[public_key], jwt_supported_algs=["ES256"])
        role = {"role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": ["caveau"]}
        root("update", "auth/sso/role/any", **role)
        group = root("update", "identity/group", name=STAFF, type="external").data["id"]
        root("update", "identity/group-alias", name="staff", mount_accessor=mount.accessor, canonical_id=group)
        mount.external_groups.add(group)
        secrets = world.kv_mounts[0]
        world.client.post(world.client.root_token, secrets.api_path(f"{STAFF}/plan"), **secrets.body())
        if entity := world.people.entity_of(world.accounts["reader"]):
            body = {"name": "ann", "mount_accessor": mount.accessor, "canonical_id": entity}
            if reply := world.client.post(world.client.root_token, "identity/entity-alias", **body):
                world.people.add_alias(reply.data["id"], mount, "ann", entity)


def log_in_with_sso(step):
    world, client = step.world, step.world.client
    provider, groups = world.use(_Provider), step.choose("groups", {"staff": ["staff"], "no group": []}, ["staff"])
    account = provider.account
    claims = {
        "sub": "ann",
        "aud": "caveau",
        "groups": groups,
        "nbf": int(client.now) - DAY,
        "exp": int(client.now) + DAY,
    }
    body = {"role": "any", "jwt": jwt.encode(claims, provider.key, "ES256")}
    if not (account.mount.enabled and (reply := client.post("", f"{account.mount.path}login", **body))):
        return
    world.meet_newcomers()
    entity = world.people.entity_of(account)
    world.people.suspended_groups[entity].clear()
    if not groups:
        logins.allow_easier(world, world.accounts_of(entity), MayBeEasier.MEMBERSHIP_REMOVED)
    if reply.auth.get("client_token"):
        logins.record_token(world, account.actor, reply.auth, account=account)


def delete_sso_alias(step):
    """Clean up after the provider, possibly after its auth method was disabled."""
    world, alias = step.world, step.world.people.alias_of(step.world.use(_Provider).account)
    if alias and world.client.send(world.client.root_token, "delete", f"identity/entity-alias/id/{alias.id}"):
        events.to_alias(world, alias)
        alias.exists = False

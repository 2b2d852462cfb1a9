"""``ec2`` logins, in which an instance presents its Amazon-signed identity document.

Anyone who obtains the document could replay it, so an instance must present the same nonce at every later login.
"""

import hmac
import uuid
from dataclasses import replace

import orjson

from ...common.durations import format_duration
from ...common.errors import InvalidRequest, PermissionDenied
from ...common.records import record_class
from ...framework import Auth, Request
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored, stored_fields, to_stored
from ...framework.toolkit.limits import min_limit
from ..metadata import select_metadata
from .certificates import Certificates
from .documents import Document, verify_detached, verify_pkcs7
from .instances import Instances
from .role_tags import RoleTag, RoleTags
from .roles import Role
from .tidy import ACCESS_LIST_PREFIX

_MAX_NONCE_LENGTH = 128


@record_class(frozen=True, slots=True, kw_only=True)
class AccessListEntry:
    """The entry of an instance in ``identity-accesslist``. Timestamps are Unix times."""

    role: str
    client_nonce: str
    creation_time: float
    last_updated_time: float = 0.0
    expiration_time: float = 0.0
    pending_time: float = 0.0
    disallow_reauthentication: bool = False


class Ec2Logins(Instances, RoleTags, Certificates):
    """Login and token renewal for the ``ec2`` auth type."""

    async def verify_document(self, storage: ReadView, identity: str, signature: str, pkcs7: str) -> Document:
        """Verify and return an identity document, given as ``pkcs7`` or as ``identity`` and ``signature``.

        Raises InvalidRequest if verification fails.
        """
        if pkcs7:
            return verify_pkcs7(pkcs7, await self.keys(storage, "pkcs7"))
        return verify_detached(identity, signature, await self.keys(storage, "identity"))

    async def ec2_login(self, req: Request, name: str, document: Document, nonce: str | None) -> Auth:
        """Authenticate an instance against the role ``name``, and record it in the access list.

        ``nonce`` is None if the client sent none, in which case one is generated. Raises PermissionDenied if the role
        does not allow the client's address, and InvalidRequest for other failures.
        """
        role = await self.get_role(req.storage, name)
        if role is None:
            raise InvalidRequest(f'entry for role "{name}" not found')
        if not role.settings.allows(req.remote_address):
            raise PermissionDenied
        if role.auth_type != "ec2":
            raise InvalidRequest(f"auth method ec2 not allowed for role {name}")
        try:
            instance = await self.describe_instance(req.storage, document.instance, document.region, document.account)
        except InvalidRequest as error:
            raise error.during("failed to verify instance ID") from None
        await self.check_instance(req.storage, name, role, instance)
        entry = await self._get_access_list_entry(req.storage, document.instance)
        if entry is not None:
            _check_reauthentication(entry, role, document, nonce or "")
        tag = await self.verify_role_tag(req.storage, name, role, instance) if role.role_tag else RoleTag()
        single_login = role.disallow_reauthentication or tag.disallow_reauthentication or nonce == ""
        client_nonce = str(uuid.uuid4()) if nonce is None else nonce
        if len(client_nonce) > _MAX_NONCE_LENGTH and not single_login:
            raise InvalidRequest(f"client nonce exceeding the limit of {_MAX_NONCE_LENGTH} characters")
        now = self.clock.time()
        if entry is None:
            entry = AccessListEntry(role=name, client_nonce=client_nonce, creation_time=now)
        self._store_access_list_entry(
            req,
            document.instance,
            replace(
                entry,
                pending_time=document.pending,
                disallow_reauthentication=single_login,
                client_nonce="" if single_login else client_nonce,
            ),
            role,
            tag.max_ttl,
        )
        identity = await self.get_identity_config(req.storage)
        values = {
            "account_id": document.account, "ami_id": document.ami, "auth_type": "ec2",
            "instance_id": document.instance, "region": document.region,
        }  # fmt: skip
        meta = select_metadata(values, identity.ec2_metadata)
        aliases = {"role_id": role.role_id, "instance_id": document.instance, "image_id": document.ami}
        nonce_meta = {"nonce": client_nonce} if nonce is None and not single_login else {}
        auth = role.settings.auth(
            req.remote_address,
            meta={**meta, **nonce_meta, "role": name, "role_tag_max_ttl": format_duration(tag.max_ttl)},
            alias_name=aliases[identity.ec2_alias],
            alias_meta=meta,
            internal={"role": name, "instance": stored_fields(document), "tag_max_ttl": tag.max_ttl},
        )
        policies = auth.policies if tag.policies is None else list(tag.policies)
        return replace(auth, policies=policies, max_ttl=min_limit(auth.max_ttl, tag.max_ttl))

    async def renew_ec2(self, req: Request, auth: Auth) -> Auth:
        """Renew an ``ec2`` token if the instance is still running, allowed by the role, and in the access list."""
        document, tag_max_ttl = from_stored(Document, auth.internal["instance"]), auth.internal["tag_max_ttl"]
        name, role = auth.internal["role"], await self.role_for_token(req.storage, auth)
        try:
            instance = await self.describe_instance(req.storage, document.instance, document.region, document.account)
        except InvalidRequest as error:
            raise error.during(f'failed to verify instance ID "{document.instance}"') from None
        await self.check_instance(req.storage, name, role, instance)
        entry = await self._get_access_list_entry(req.storage, document.instance)
        if entry is None:
            raise InvalidRequest(f'the instance "{document.instance}" is no longer in identity-accesslist')
        self._store_access_list_entry(req, document.instance, entry, role, tag_max_ttl)
        renewed = role.settings.renewed(auth, whatever_policies=True)
        return replace(renewed, max_ttl=min_limit(renewed.max_ttl, tag_max_ttl))

    async def _get_access_list_entry(self, storage: ReadView, id: str) -> AccessListEntry | None:
        """Return the identity access list entry of the EC2 instance ``id``, or None if there is none."""
        raw = await storage.get(ACCESS_LIST_PREFIX + id)
        return None if raw is None else from_stored(AccessListEntry, orjson.loads(raw))

    def _store_access_list_entry(
        self, req: Request, id: str, current: AccessListEntry, role: Role, tag_max_ttl: int
    ) -> None:
        """Store the access list entry of an instance, with an expiry no earlier than that of its tokens."""
        now, system = self.clock.time(), self.context.system
        max_ttl = max(role.settings.token_max_ttl, tag_max_ttl, system.max_ttl() if system else 0)
        entry = replace(current, last_updated_time=now, expiration_time=now + max_ttl)
        req.storage.put(ACCESS_LIST_PREFIX + id, to_stored(entry))


def _check_reauthentication(entry: AccessListEntry, role: Role, document: Document, nonce: str) -> None:
    """Raise InvalidRequest unless an instance that is already in the access list may log in again."""
    if entry.disallow_reauthentication:
        raise InvalidRequest("reauthentication is disabled")
    if not hmac.compare_digest(nonce.encode(), entry.client_nonce.encode()):
        if not role.allow_instance_migration:
            raise InvalidRequest("client nonce mismatch")
        if document.pending <= entry.pending_time:
            raise InvalidRequest("client nonce mismatch and instance meta-data incorrect")
    if document.pending < entry.pending_time:
        raise InvalidRequest("instance meta-data is older than the one used for previous login")

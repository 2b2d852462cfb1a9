"""Operations on client certificates and their CA, which is in the root namespace wherever the certificates log in."""

from __future__ import annotations

import ssl

from caveau.tests.access_model import manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential, Origin

_TTL_SECONDS = 20 * DAY
_MOUNTS = ("devices", "parent")


class _Authority:
    """An intermediate CA in the mount ``devices``, and its root in ``parent``."""

    def __init__(self, world):
        self._world, self.deletions, self.is_revoked = world, {}, False
        for mount in _MOUNTS:
            self.root("update", f"sys/mounts/{mount}", type="pki", config={"max_lease_ttl": 3650 * DAY})
        self.root("update", "parent/root/generate/internal", common_name="Root", key_type="ec", ttl=3650 * DAY)
        csr = self.root("update", "devices/intermediate/generate/internal", common_name="CA", key_type="ec").data["csr"]
        self.ca = self.root("update", "parent/root/sign-intermediate", csr=csr, common_name="CA", ttl=999 * DAY).data
        self.root("update", "devices/intermediate/set-signed", certificate=self.ca["certificate"])
        self.root("update", "devices/roles/any", allow_any_name=True, key_type="ec", ttl=_TTL_SECONDS)
        world.enable_auth("cert", "cert")
        self.write_role("any", self.ca)

    def write_role(self, name, trusted):
        settings = {"certificate": trusted["certificate"], "token_type": "batch"}
        self._world.client.root("update", f"auth/cert/certs/{name}", **settings)

    def root(self, method, path, /, **data):
        with self._world.client.inside(""):
            return self._world.client.send(self._world.client.root_token, method, path, **data)


def issue_certificate(step):
    """Its role trusts either the intermediate CA or only this certificate."""
    world, authority = step.world, step.world.use(_Authority)
    role = step.choose("trusted", {"CA": "any", "leaf": f"pinned-{len(world.ledger.all)}"})
    if reply := authority.root("update", "devices/issue/any", common_name="laptop"):
        if role != "any":
            authority.write_role(role, reply.data)
        der = ssl.PEM_cert_to_DER_cert(reply.data["certificate"])
        certificate = Credential(manual.INDEPENDENT, "client certificate", "laptop", Origin(), is_reusable=True)
        certificate.use = lambda: world.client.present(der, "auth/cert/login", name=role)
        certificate.secret, certificate.expires = reply.data, reply.data["expiration"]
        world.ledger.add(certificate)
        if authority.is_revoked:
            world.ledger.finish(certificate)


def revoke_certificate(step):
    certificate = step.choose("certificate", step.world.ledger.live("client certificate"))
    route = step.choose("route", ["revoke", "revoke-with-key"])
    body = {name: certificate.secret[name] for name in ("serial_number", "private_key")[: 1 + (route != "revoke")]}
    # A certificate that has expired cannot be revoked, and the response then only has a warning.
    if step.world.use(_Authority).root("update", f"devices/{route}", **body).data.get("revocation_time"):
        step.world.ledger.finish(certificate)


def revoke_issuer(step):
    authority = step.world.use(_Authority)
    path = step.choose("route", ["devices/issuer/default/revoke", "parent/issuer/default/revoke", "parent/revoke"])
    if authority.root(
        "update", path, **({"serial_number": authority.ca["serial_number"]} if path == "parent/revoke" else {})
    ):
        authority.is_revoked = True
        for certificate in step.world.ledger.live("client certificate").values():
            step.world.ledger.finish(certificate)


def delete_issuer(step):
    path = f"{step.choose('mount', _MOUNTS)}/{step.choose('route', ['issuer/default', 'root'])}"
    step.world.use(_Authority).root("delete", path)


def disable_pki(step):
    authority, mount = step.world.use(_Authority), step.choose("mount", _MOUNTS)
    authority.root("delete", f"sys/mounts/{mount}")
    deletions = authority.root("list", "sys/deletions").data.get("key_info", {})
    for id_, info in deletions.items():
        if info["path"] == f"{mount}/":
            authority.deletions[mount] = id_


def restore_pki(step):
    authority = step.world.use(_Authority)
    authority.root("update", f"sys/deletions/{step.choose('mount', authority.deletions)}/restore")


def purge_pki(step):
    authority = step.world.use(_Authority)
    authority.root("delete", f"sys/deletions/{step.choose('mount', authority.deletions)}")


def recreate_certificate_role(step):
    authority = step.world.use(_Authority)
    step.world.client.root("delete", "auth/cert/certs/any")
    authority.write_role("any", authority.ca)

"""Operations on client certificates and their CA, which is in the root namespace wherever the certificates log in."""

from __future__ import annotations

import ssl

from caveau.tests.access_model import manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential, Origin
from caveau.tests.access_model.step import Impossible

_TTL_SECONDS = 20 * DAY


class _Authority:
    def __init__(self, world):
        self._world, self.deletion = world, ""
        self.root("update", "sys/mounts/devices", type="pki", config={"max_lease_ttl": 3650 * DAY})
        self.ca = self.root("update", "devices/root/generate/internal", common_name="CA", key_type="ec", ttl=3650 * DAY)
        self.root("update", "devices/roles/any", allow_any_name=True, key_type="ec", ttl=_TTL_SECONDS)
        world.enable_auth("cert", "cert")
        self.write_role()

    def write_role(self):
        self._world.client.root("update", "auth/cert/certs/any", certificate=self.ca.data["certificate"], token_type="batch")

    def root(self, method, path, /, **data):
        with self._world.client.inside(""):
            return self._world.client.send(self._world.client.root_token, method, path, **data)


def issue_certificate(step):
    world = step.world
    if reply := world.use(_Authority).root("update", "devices/issue/any", common_name="laptop"):
        der = ssl.PEM_cert_to_DER_cert(reply.data["certificate"])
        certificate = Credential(manual.INDEPENDENT, "client certificate", "laptop", Origin(), is_reusable=True)
        certificate.use = lambda: world.client.present(der, "auth/cert/login")
        certificate.secret, certificate.expires = reply.data, reply.data["expiration"]
        world.ledger.add(certificate)


def revoke_certificate(step):
    certificate = step.choose("certificate", step.world.ledger.live("client certificate"))
    route = step.choose("route", ["revoke", "revoke-with-key"])
    body = {name: certificate.secret[name] for name in ("serial_number", "private_key")[: 1 + (route != "revoke")]}
    # A certificate that has expired cannot be revoked, and the response then only has a warning.
    if step.world.use(_Authority).root("update", f"devices/{route}", **body).data.get("revocation_time"):
        step.world.ledger.finish(certificate)


def revoke_issuer(step):
    if step.world.use(_Authority).root("update", "devices/issuer/default/revoke"):
        for certificate in step.world.ledger.live("client certificate").values():
            step.world.ledger.finish(certificate)


def delete_issuer(step):
    step.world.use(_Authority).root("delete", step.choose("route", ["devices/issuer/default", "devices/root"]))


def disable_pki(step):
    authority = step.world.use(_Authority)
    authority.root("delete", "sys/mounts/devices")
    deletions = authority.root("list", "sys/deletions").data.get("key_info", {})
    authority.deletion = next((id_ for id_, info in deletions.items() if info["path"] == "devices/"), "")


def _deletion(step):
    if not (authority := step.world.use(_Authority)).deletion:
        raise Impossible
    return authority, f"sys/deletions/{authority.deletion}"


def restore_pki(step):
    authority, path = _deletion(step)
    authority.root("update", f"{path}/restore")


def purge_pki(step):
    authority, path = _deletion(step)
    authority.root("delete", path)


def recreate_certificate_role(step):
    authority = step.world.use(_Authority)
    step.world.client.root("delete", "auth/cert/certs/any")
    authority.write_role()

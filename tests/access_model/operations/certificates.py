"""Operations on client certificates and their CA, which is in the root namespace wherever the certificates log in."""

import ssl
from dataclasses import dataclass

from caveau.tests.access_model import manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential, Origin
from caveau.tests.access_model.exceptions import MayEnd

_TTL_SECONDS = 20 * DAY
_MOUNTS = ("devices", "parent")


@dataclass
class _Issuer:
    """One certificate of the intermediate CA."""

    id: str
    data: dict
    exists: bool = True
    is_revoked: bool = False


class _Authority:
    """An intermediate CA in the mount ``devices``, and its root in ``parent``."""

    def __init__(self, world):
        self._world, self.deletions, self.issuers, self.is_root_revoked = world, {}, [], False
        for mount in _MOUNTS:
            self.root("update", f"sys/mounts/{mount}", type="pki", config={"max_lease_ttl": 3650 * DAY})
        self.root("update", "parent/root/generate/internal", common_name="Root", key_type="ec", ttl=3650 * DAY)
        request = self.root("update", "devices/intermediate/generate/internal", common_name="CA", key_type="ec")
        self._csr = request.data["csr"]
        self.sign()
        self.root("update", "devices/roles/any", allow_any_name=True, key_type="ec", ttl=_TTL_SECONDS)
        world.enable_auth("cert", "cert")
        self.write_role("any", self.issuers[0].data)

    def sign(self):
        """Sign the intermediate CA's key, and make the result the default issuer."""
        signed = self.root("update", "parent/root/sign-intermediate", csr=self._csr, common_name="CA", ttl=999 * DAY)
        pem = signed.data.get("certificate")
        if pem and (reply := self.root("update", "devices/intermediate/set-signed", certificate=pem)):
            self.issuers.append(_Issuer(reply.data["imported_issuers"][0], signed.data))
            self.root("update", "devices/config/issuers", default=self.issuers[-1].id)

    def apply_revocations(self):
        """End the client certificates whose chain is revoked.

        The role ``any`` names its chain, but a pinned certificate has one for each certificate of the CA. The manual
        does not say which of those counts, so it may work while the mount has one that is not revoked.
        """
        if not (self.is_root_revoked or any(issuer.is_revoked for issuer in self.issuers)):
            return
        are_all_revoked = all(issuer.is_revoked for issuer in self.issuers if issuer.exists)
        for certificate in self._world.ledger.live("client certificate").values():
            is_revoked = self.issuers[0].is_revoked if certificate.secret["role"] == "any" else are_all_revoked
            if is_revoked or self.is_root_revoked:
                self._world.ledger.finish(certificate)
            else:
                self._world.ledger.excuse(certificate, MayEnd.REMOVED_BY_PERMISSION)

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
        certificate.secret, certificate.expires = reply.data | {"role": role}, reply.data["expiration"]
        world.ledger.add(certificate)
        authority.apply_revocations()


def revoke_certificate(step):
    certificate = step.choose("certificate", step.world.ledger.live("client certificate"))
    route = step.choose("route", ["revoke", "revoke-with-key"])
    body = {name: certificate.secret[name] for name in ("serial_number", "private_key")[: 1 + (route != "revoke")]}
    # A certificate that has expired cannot be revoked, and the response then only has a warning.
    if step.world.use(_Authority).root("update", f"devices/{route}", **body).data.get("revocation_time"):
        certificate.secret["is_revoked"] = True
        step.world.ledger.finish(certificate)


def _choose_issuer(step):
    issuers = step.world.use(_Authority).issuers
    return step.choose("issuer", {"first": issuers[0], "latest": issuers[-1]})


def revoke_issuer(step):
    authority, issuer = step.world.use(_Authority), _choose_issuer(step)
    routes = {
        "own mount": (f"devices/issuer/{issuer.id}/revoke", {}),
        "parent": ("parent/revoke", {"serial_number": issuer.data["serial_number"]}),
        "root": ("parent/issuer/default/revoke", {}),
    }
    path, body = step.choose("route", routes)
    if authority.root("update", path, **body):
        issuer.is_revoked = True
        authority.is_root_revoked |= step.choices["route"] == "root"
        authority.apply_revocations()


def renew_issuer(step):
    """See ``NotJudged.CERTIFIED_AGAIN``."""
    authority, ledger = step.world.use(_Authority), step.world.ledger
    count = len(authority.issuers)
    authority.sign()
    if len(authority.issuers) > count and not authority.is_root_revoked:
        for each in [each for each in ledger.all if each.kind == "client certificate"]:
            if each.secret["role"] != "any" and not each.secret.get("is_revoked") and (each.ended_by or each.may_end):
                ledger.all.remove(each)


def delete_issuer(step):
    authority, issuer = step.world.use(_Authority), _choose_issuer(step)
    routes = {
        "one": (f"devices/issuer/{issuer.id}", [issuer]),
        "all": ("devices/root", authority.issuers),
        "root": ("parent/issuer/default", []),
        "all roots": ("parent/root", []),
    }
    path, deleted = step.choose("route", routes)
    if authority.root("delete", path):
        for each in deleted:
            each.exists = False
        authority.apply_revocations()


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
    authority.write_role("any", authority.issuers[0].data)

"""Operations on a machine, whose host redeems each join code immediately."""

from __future__ import annotations

from caveau.cli.machines.join_code import decode_join_code
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential

_PATH, _ADDRESS = "identity/machine/nas", "https://caveau.example"
_NAMES = "nas.home.arpa", "ldap.home.arpa"


def _join(step, reply):
    client = step.world.client
    data = client.post(decode_join_code(reply.data["join_code"]).wrapping_token, "sys/wrapping/unwrap").data["data"]

    def log_in():
        return client.post("", "auth/approle/login", role_id=data["role_id"], secret_id=data["secret_id"])

    step.world.ledger.add(Credential("secret ID", "nas", "", {("machine",)}, log_in))
    if token := log_in().auth.get("client_token"):
        session = Credential("machine's token", "nas", "", {("machine",)})
        session.use = lambda: client.send(token, "read", "auth/token/lookup-self")
        step.world.ledger.add(session)
        session.secret = token
        _get_certificates(step)


def _get_certificates(step):
    """The host tries every name, and must get only those that an authorized caller has given to the machine."""
    client, ledger = step.world.client, step.world.ledger
    for session in ledger.live("machine's token").values():
        for name in _NAMES:
            body = {"names": [name], "time": int(client.now)}
            if not client.post(session.secret, "identity/machine-certificate/check", **body):
                continue
            serial = client.post(session.secret, "identity/machine-certificate/issue", **body).data["serial_number"]
            if name not in ledger.live_names("certificate name"):
                step.violate(4, "a machine gets a certificate for a name that it was not given", name)

            expires = client.now + 30 * DAY

            def use(serial=serial, expires=expires):
                is_revoked = client.send("", "read", f"pki/cert/{serial}").data["revocation_time"]
                return not is_revoked and client.now < expires

            sources = {("machine",), ("certificate name", name)}
            ledger.add(Credential("certificate", name, "", sources, use, expires))


def _record_names(step, names):
    ledger = step.world.ledger
    for name in _NAMES:
        if name not in names:
            ledger.end("certificate name", name)
        elif name not in ledger.live_names("certificate name"):
            ledger.add(Credential("certificate name", name, "", {("machine's role",), ("certificate name", name)}))
            capabilities = step.post("sys/capabilities-self", paths=["pki/sign-verbatim"])
            if capabilities and "update" not in capabilities.data["pki/sign-verbatim"]:
                step.violate(4, "a caller gives a name that it could not sign", name)
    _get_certificates(step)


def set_certificate_names(step):
    step.actor()
    names = step.choose("names", {"both": _NAMES, "one": _NAMES[:1], "none": ()})
    if step.post(f"{_PATH}/tune", certificates=list(names)):
        _record_names(step, names)


def give_certificate_name(step):
    step.actor()
    name = step.choose("name", _NAMES)
    if step.post(f"identity/certificate-name/{name}", machine="nas"):
        _record_names(step, {name, *step.world.ledger.live_names("certificate name")})


def remove_certificate_name(step):
    step.actor()
    name = step.choose("name", _NAMES)
    if step.take_away("", "delete", f"identity/certificate-name/{name}"):
        step.world.ledger.end("certificate name", name)


def add_machine(step):
    step.actor()
    grants = {mount.path: "reader" for mount in step.world.kv_mounts if mount.enabled}
    if reply := step.post("identity/machine", name="nas", grants=grants, address=_ADDRESS):
        _join(step, reply)


def replace_machine_credential(step):
    step.actor()
    if reply := step.take_away("", "update", f"{_PATH}/join-code", revoke=True, address=_ADDRESS):
        step.world.ledger.end("machine")
        _join(step, reply)


def remove_machine(step):
    step.actor()
    if step.take_away("", "update", f"{_PATH}/remove"):
        step.world.ledger.end("machine")
        step.world.ledger.end("machine's role")

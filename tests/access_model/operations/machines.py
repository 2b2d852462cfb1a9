"""Operations on two machines: a host, which redeems its join codes, and a Kubernetes workload."""

from dataclasses import replace

from caveau.tests.access_model import events, logins, manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential, Origin
from caveau.tests.access_model.step import Impossible
from caveau.tests.access_model.world import Account

_PATH, _ADDRESS = "identity/machine/nas", "https://caveau.example"
_NAMES = "nas.home.arpa", "ldap.home.arpa"
_SESSION = "machine's token"


class _Host:
    def __init__(self, world):
        self.account, self.entity = Account("nas", world.approle, "", {}, None), ""


class _Workload:
    def __init__(self, world):
        world.enable_auth("kubernetes", "kubernetes")
        self.entity = ""


def _join(step, reply):
    world, client, host = step.world, step.world.client, step.world.use(_Host)
    data = client.post(reply.data["wrapping_token"], "sys/wrapping/unwrap").data["data"]
    host.account.username = data["role_id"].lower()

    def log_in():
        return client.post("", "auth/approle/login", role_id=data["role_id"], secret_id=data["secret_id"])

    world.ledger.add(Credential(manual.INDEPENDENT, "machine's secret ID", "nas", Origin(), log_in))
    if auth := log_in().auth:
        logins.record_token(world, "nas", auth, account=host.account).kind = _SESSION
        _get_certificates(step)


def _get_certificates(step):
    """The host tries every name, and must get only those that an authorized caller has given to the machine."""
    client, ledger = step.world.client, step.world.ledger
    for session in ledger.live(_SESSION).values():
        for name in _NAMES:
            body = {"names": [name], "time": int(client.now)}
            if not client.post(session.secret, "identity/machine-certificate/check", **body):
                continue
            serial = client.post(session.secret, "identity/machine-certificate/issue", **body).data["serial_number"]
            if (given := _given_names(ledger).get(name)) is None:
                step.violate(4, "a machine gets a certificate for a name that it was not given", name)
            expires = client.now + 30 * DAY

            def use(serial=serial, expires=expires):
                is_revoked = client.send("", "read", f"pki/cert/{serial}").data["revocation_time"]
                return not is_revoked and client.now < expires

            origin = replace(session.origin)
            ledger.add(Credential(manual.MACHINE_CERTIFICATE, "certificate", name, origin, use, expires, parent=given))


def _given_names(ledger):
    return {each.secret[0]: each for each in ledger.live("certificate name").values()}


def _record_names(step, names):
    ledger, entity = step.world.ledger, step.world.use(_Host).entity
    for name in _NAMES:
        if given := _given_names(ledger).get(name):
            if name not in names:
                ledger.finish(given)
        elif name in names:
            ledger.add(Credential(manual.CERTIFICATE_NAME, "certificate name", name, Origin(entity), secret=[name]))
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
        _record_names(step, {name, *_given_names(step.world.ledger)})


def remove_certificate_name(step):
    step.actor()
    name, ledger = step.choose("name", _NAMES), step.world.ledger
    if step.take_away("", "delete", f"identity/certificate-name/{name}") and (given := _given_names(ledger).get(name)):
        ledger.finish(given)


def add_machine(step):
    step.actor(["admin"])
    grants = {mount.path: "reader" for mount in step.world.kv_mounts if mount.enabled}
    if reply := step.post("identity/machine", name="nas", grants=grants, address=_ADDRESS):
        step.world.use(_Host).entity = reply.data["entity_id"]
        _join(step, reply)


def _revoke(step, event):
    ledger = step.world.ledger
    events.to_user(step.world, event, step.world.use(_Host).entity)
    for secret_id in ledger.live("machine's secret ID").values():
        ledger.finish(secret_id)
    for code in ledger.live("join code").values():  # It can still be unwrapped, but its secret ID is destroyed.
        code.use = None
        ledger.finish(code)


def replace_machine_credential(step):
    step.actor()
    if reply := step.take_away("", "update", f"{_PATH}/join-code", revoke=True, address=_ADDRESS):
        _revoke(step, "Revoke machine")
        _join(step, reply)


def remove_machine(step):
    step.actor()
    if step.take_away("", "update", f"{_PATH}/remove"):
        _revoke(step, "Offboard")
        step.world.forget_removed_aliases(step.world.use(_Host).entity)


def create_join_code(step):
    caller, client = step.actor(["desk"]), step.world.client
    if reply := step.post(f"{_PATH}/join-code", address=_ADDRESS, ttl=DAY):
        code = Credential(manual.JOIN_CODE, "join code", caller.name, replace(caller.origin), is_reusable=True)
        code.use = lambda: client.post("", "sys/wrapping/lookup", token=code.secret)
        code.secret, code.expires = reply.data["wrapping_token"], client.now + DAY
        step.world.ledger.add(code)


def revoke_issuer_of_code(step):
    """The other operations rarely choose the one user who issues join codes."""
    step.caller, entity = step.world.actors["admin"], step.choose("code", step.world.ledger.live("join code")).entity
    if entity and step.take_away(entity, "update", f"identity/entity/id/{entity}", disabled=True):
        events.to_user(step.world, "Disable", entity)
        step.world.people.disabled.add(entity)


def rewrap_join_code(step):
    code, client = step.choose("code", step.world.ledger.live("join code")), step.world.client
    if reply := client.post(client.root_token, "sys/wrapping/rewrap", token=code.secret):
        code.secret, code.expires = reply.wrap_info.token, client.now + DAY


def add_workload(step):
    workload, client = step.world.use(_Workload), step.world.client
    if reply := client.post(client.root_token, "identity/machine", name="web", service_account="shop/web"):
        workload.entity = reply.data["entity_id"]


def edit_workload_role(step):
    if not step.world.use(_Workload).entity:
        raise Impossible
    changes = {"policies": {"token_policies": ["member"]}, "audience": {"audience": "other"}, "ttl": {"token_ttl": 60}}
    step.world.client.root("update", "auth/kubernetes/role/web", **step.choose("change", changes))


def remove_workload(step):
    workload, client = step.world.use(_Workload), step.world.client
    if not workload.entity:
        raise Impossible
    client.post(client.root_token, "identity/machine/web/remove")
    if client.send(client.root_token, "read", "auth/kubernetes/role/web"):
        step.violate(4, "a machine cannot be removed")
    else:
        step.world.forget_removed_aliases(workload.entity)
        workload.entity = ""

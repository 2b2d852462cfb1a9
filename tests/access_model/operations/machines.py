"""Operations on a machine, whose host redeems each join code immediately."""

from __future__ import annotations

from caveau.cli.machines.join_code import decode_join_code
from caveau.tests.access_model.credentials import Credential

_PATH, _ADDRESS = "identity/machine/nas", "https://caveau.example"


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

"""Requests that need approvals."""

import json
from dataclasses import replace

from caveau.tests.access_model import manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential
from caveau.tests.access_model.directory import APPROVERS
from caveau.tests.access_model.policies import WATCHED_MOUNT

_PATH = f"{WATCHED_MOUNT}config"


def _write_policy(client, policy, factor_name, group):
    factor = f'factor "{factor_name}" {{ identity {{ group_names = {json.dumps([group])} }} }}'
    rule = f'path "{_PATH}" {{ capabilities = ["read"] control_group {{ {factor} }} }}'
    client.root("update", f"sys/policies/acl/{policy}", policy=rule)


def approve_request(step):
    """Approve a request that stays pending."""
    caller, client = step.member(), step.world.client
    _write_policy(client, "controlled", APPROVERS, APPROVERS)
    body = {"policies": ["controlled"], "entity_alias": "job", "ttl": DAY}
    _, accessor = client.hold(client.root("update", "auth/token/create/job", **body).auth["client_token"], _PATH)

    def is_approved():
        return client.post(client.root_token, "sys/control-group/request", accessor=accessor).data.get("approved")

    if step.post("sys/control-group/authorize", accessor=accessor) and is_approved():
        origin, expires = replace(caller.origin), client.now + DAY
        step.world.ledger.add(
            Credential(manual.APPROVAL, "approval", caller.name, origin, is_approved, expires, is_reusable=True)
        )


def request_approvals(step):
    """Make a request that two policies control, let some users approve it, and try to complete it."""
    world, client = step.world, step.world.client
    groups = [step.choose(f"group {number}", sorted(world.directory.groups)) for number in (1, 2)]
    names = step.choose("factors", {"one name": ["approvers"] * 2, "two names": ["first", "second"]})
    for number, (name, group) in enumerate(zip(names, groups, strict=True)):
        _write_policy(client, f"controlled-{number}", name, group)
    members = {name: token for name, token in world.actors.items() if token.works and "member" in token.policies}
    approvers = [step.choose(f"approver {number}", members) for number in (1, 2)]
    body = {"policies": ["controlled-0", "controlled-1"], "entity_alias": "job", "ttl": 60}
    if not (requester := client.post(client.root_token, "auth/token/create/job", **body).auth):
        return
    token, accessor = client.hold(requester["client_token"], _PATH)
    satisfied = set()
    for approver in approvers:
        if client.post(approver.secret, "sys/control-group/authorize", accessor=accessor):
            is_requester = approver.entity == requester["entity_id"]
            satisfied.update(() if is_requester else world.directory.holders_of(approver.entity))
    is_approved = all(world.directory.groups[group] in satisfied for group in groups)
    if bool(client.post(token, "sys/wrapping/unwrap")) != is_approved:
        summary = "an approved request is not executed" if is_approved else "a request lacks a factor's approval"
        step.violate("Approvals", summary, f"the factors {names} are for {groups}")

"""Operations of an application whose users log in through the OIDC provider."""

from caveau.tests.access_model import applications
from caveau.tests.access_model.world import REDIRECT_URI


def authorize(step):
    applications.authorize(step, step.member())


def redeem_code(step):
    applications.redeem(step, step.choose("code", step.world.ledger.live("authorization code")))


def log_in_to_application(step):
    if code := applications.authorize(step, step.member()):
        applications.redeem(step, code)


def log_out_of_application(step):
    """An application asks for the end of the session, which the UI then revokes."""
    token = step.choose("login", step.world.ledger.live("refresh token")).parent
    if step.world.client.post(token.secret, "auth/token/revoke-self"):
        step.world.ledger.finish(token)


def set_email(step):
    step.actor(["admin"])
    entity, address = step.user(), step.choose("address", ["ann@example.com", "Ann@example.com", ""])
    if step.post(f"identity/entity/id/{entity}", metadata={"email": address} if address else {}):
        step.world.people.set_email(entity, address)


def list_applications(step):
    """Assign an application to one user or group. Exactly the callers who can log in to it must see it."""
    world, caller = step.world, step.member()
    kind, _, id_ = step.holder(lambda path: path.endswith(caller.entity)).split("/")
    assigned = {"entity_ids": [], "group_ids": [], f"{kind}_ids": [id_]}
    world.client.root("update", "identity/oidc/assignment/photos", **assigned)
    settings = {"redirect_uris": [REDIRECT_URI], "assignments": ["photos"], "key": "quick"}
    world.client.root("update", "identity/oidc/client/photos", client_id="photos", **settings)
    if not world.lacks_factor(caller.origin) and (reply := step.send("read", "identity/self/applications")):
        is_listed = any(application["name"] == "photos" for application in reply.data["applications"])
        if is_listed != bool(applications.request_code(world, caller, "photos")):
            step.violate("Applications", "the list differs from what the user can log in to", caller.name)

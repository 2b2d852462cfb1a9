"""Checks that an identity belongs to a machine that a role allows, or is itself in an allowed resource group."""

import re
from collections.abc import Mapping

from ...common.errors import InvalidRequest
from .params import LoginParams
from .resources import Resources
from .roles import Role
from .tokens import Identity


async def verify_machine(resources: Resources, role: Role, p: LoginParams, identity: Identity) -> Mapping[str, str]:
    """Verify with Azure the machine named in the login parameters ``p``, and return the login metadata.

    Pods in AKS have their own identities, not that of their machine. Such an identity is accepted if it belongs to an
    allowed resource group. Raises InvalidRequest if verification fails.
    """
    subscription, group = p.subscription_id, p.resource_group_name
    if not (subscription and group):
        raise InvalidRequest("subscription_id and resource_group_name are required")
    if role.bound_subscription_ids and not is_any_allowed(role.bound_subscription_ids, subscription):
        raise InvalidRequest("subscription not authorized")
    try:
        return await _verify_resource(resources, role, p, identity)
    except InvalidRequest:
        if not (role.bound_locations or role.bound_scale_sets):
            for candidate in role.bound_resource_groups or (group,):
                if await resources.has_identity(subscription, candidate, identity.principal, identity.application):
                    return {"subscription_id": subscription, "resource_group_name": candidate}
        raise


async def _verify_resource(resources: Resources, role: Role, p: LoginParams, identity: Identity) -> Mapping[str, str]:
    """Check that the named VM, scale set or resource has the identity and is allowed by the role. Return its
    metadata.
    """
    subscription, group = p.subscription_id, p.resource_group_name
    for allowed, value, label in (
        (role.bound_resource_groups, group, "resource group"),
        (role.bound_scale_sets, p.vmss_name, "scale set"),
    ):
        if allowed and not is_any_allowed(allowed, value):
            raise InvalidRequest(f"{label} not authorized")
    if p.vmss_name:
        name, value = "vmss_name", p.vmss_name
        resource = await resources.get_machine(subscription, group, "virtualMachineScaleSets", value)
    elif p.vm_name:
        name, value = "vm_name", p.vm_name
        resource = await resources.get_machine(subscription, group, "virtualMachines", value)
    elif p.resource_id:
        name, value = "resource_id", p.resource_id
        resource = await resources.get_resource(subscription, group, value)
    else:
        raise InvalidRequest("vm_name, vmss_name or resource_id is required")
    if identity.principal not in resource.principals:
        raise InvalidRequest("token object id does not match expected identities")
    if await _is_other_machine(resources, identity.source.lower(), resource.id.lower()):
        raise InvalidRequest(f"the token was issued to another resource than the one in {name}")
    if role.bound_locations and not is_any_allowed(role.bound_locations, resource.location):
        raise InvalidRequest("location not authorized")
    return {"subscription_id": subscription, "resource_group_name": group, name: value}


async def _is_other_machine(resources: Resources, source: str, named: str) -> bool:
    """Return whether a token's source contradicts the resource that the login names. Both IDs are in lowercase.

    Machines can share a user-assigned identity, so having it does not prove that the client is the named machine.
    """
    # Other services may request tokens through a resource that differs from the one that their users know.
    if not source or not any("/providers/microsoft.compute/" in id for id in (source, named)):
        return False
    if f"{source}/".startswith(f"{named}/"):
        return False
    # The members of a flexible scale set are ordinary VMs in its resource group. If the application may read only the
    # scale set, the names that it generates are the only evidence.
    group, is_scale_set, name = named.partition("/virtualmachinescalesets/")
    if not (is_scale_set and source.startswith(f"{group}/virtualmachines/")):
        return True
    if (scale_set := await resources.get_scale_set_id(source)) is not None:
        return scale_set.lower() != named
    return not re.fullmatch(f"{re.escape(name)}_[0-9a-f]{{8}}", source.rpartition("/")[2])


def is_any_allowed(allowed: tuple[str, ...], *values: str) -> bool:
    """Return whether any of the values is allowed, ignoring case as Azure does."""
    return bool({value.lower() for value in values} & {name.lower() for name in allowed})

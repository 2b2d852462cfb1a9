"""The parameters of a login."""

from typing import Annotated

from ...framework import Field, Params
from ...framework.wire import LOWER_NAME


class LoginParams(Params):
    role: Annotated[str, Field("Name of the role.", LOWER_NAME)] = ""
    jwt: Annotated[str, Field("Access token of a managed identity or service principal.", sensitive=True)] = ""
    subscription_id: Annotated[str, Field("Subscription of the machine.")] = ""
    resource_group_name: Annotated[str, Field("Resource group of the machine.")] = ""
    vm_name: Annotated[str, Field("Name of the virtual machine.")] = ""
    vmss_name: Annotated[str, Field("Name of the virtual machine scale set. Use it instead of vm_name.")] = ""
    resource_id: Annotated[
        str, Field("ID of another resource, such as a function. Use it instead of vm_name and vmss_name.")
    ] = ""

"""The public API for audit devices (entry point group ``caveau.audit``).

The entry point names a ``DeviceFactory``: a function that receives the ``Options`` and returns a ``Device``.
"""

from ...common.errors import InvalidRequest
from .device import Device, DeviceFactory
from .options import Options

__all__ = [
    "Device", "DeviceFactory", "InvalidRequest", "Options",
]  # fmt: skip

"""Gives a server from the Helm chart the initial contents of one from ``caveau setup``."""

from dataclasses import replace
from pathlib import Path

from ..server.config import ServerConfig
from ..server.config.decode import decode
from . import configuration
from .endpoint import Endpoint
from .site import Site

_HOST_REQUESTS = ("certificates", "authority", "tidy", "address")  # the chart has its own certificate and address


def with_setup(config: ServerConfig, keys: Path) -> ServerConfig:
    """Put the setup's requests before the configuration's own. ``keys`` is the directory with the admin's password.

    A request in the chart's block ``values`` replaces the setup's of the same name, whose data are its defaults.
    """
    site = Site(keys, keys, system=False, names=(), port=8200)
    template = decode(configuration.render(site, Endpoint(site.address, site.port)), "caveau setup")
    shared = {request.name: request for request in template["first_requests"] if request.name not in _HOST_REQUESTS}
    own = list(config.first_requests)
    for index, request in enumerate(own):
        if request.block == "values" and (base := shared.pop(request.name, None)):
            own[index] = replace(
                request, fields={**request.fields, "data": base.fields["data"] | request.fields["data"]}
            )
    return replace(
        config,
        first_requests=(*shared.values(), *own),
        chart_keys=str(keys),
        initial_recovery_key_file=str(keys / "recovery.key"),
    )

"""What the namespaces need from the server that contains them."""

from collections.abc import Awaitable, Callable, Iterable, Mapping

from ...common.records import record_class
from ...framework import Response
from ..access.logins.lockout import Lockout
from ..access.quotas.quotas import Quotas
from ..access.requests.request import CoreRequest, LogicalRequest
from ..config import ServerConfig
from ..config.public_address import PublicAddress
from ..config.settings import Setting
from ..mounts.layout import Namespace


@record_class(slots=True)
class CurrentValues:
    """Values that the server replaces on a reload, a seal or unseal, a restore, or a change of its role.

    Read them at each use. A reference that is kept would go on enforcing outdated settings.
    """

    config: ServerConfig
    lockout: Lockout
    _cluster: Setting[Mapping[str, str]]
    _public_address: Setting[PublicAddress]
    _quotas: Setting[Quotas]

    @property
    def cluster(self) -> Mapping[str, str]:
        return self._cluster.value

    @property
    def public_address(self) -> PublicAddress:
        return self._public_address.value

    @property
    def quotas(self) -> Quotas:
        return self._quotas.value


@record_class(frozen=True, slots=True)
class ServerHooks:
    """Calls from a namespace to the layers above it. Each goes to the component that is in service at the time of the
    call, which may be newer than the caller."""

    handle: Callable[[LogicalRequest], Awaitable[Response]]
    """Handles a request that the server makes itself, like one from a client."""
    handle_subrequest: Callable[[LogicalRequest], Awaitable[Response]]
    """Handles a request that is part of another one. Raises Sealed."""
    count_certificate_client: Callable[[Namespace, str, Iterable[str]], None]
    """Counts the client that got a certificate over ACME, given the mount's accessor and the certificate's names."""
    webhooks_owned_by: Callable[[Namespace, set[str]], list[str]]
    """Returns the full paths of the enabled webhooks that these entities own. Only for the active node."""
    webhook_advice: Callable[[CoreRequest], list[str]]
    """Returns a warning about the webhooks that came from the role that a request to an auth mount writes."""
    disable_webhooks: Callable[[Namespace, set[str]], Awaitable[None]]
    """Disables the webhooks that these entities own."""
    delete_webhooks: Callable[[Namespace], Awaitable[None]]
    """Deletes the webhooks of a namespace that is being deleted."""
    request_client_certificates: Callable[[], None]
    """Makes the listeners request TLS client certificates."""
    is_held: Callable[[], bool]
    """Returns whether background work must wait, because this is a copy whose original may be running."""
    has_found_original: Callable[[], Awaitable[bool]]
    """Like ``is_held``, for requests. It waits until the server has looked for its original."""


@record_class(frozen=True, slots=True)
class IntentHolder:
    """This process as the owner of intents. It outlives the namespaces, because requests can outlast a seal."""

    id: str  # empty if no other server can use the store
    in_progress: set[str]  # IDs of the intents whose requests have not finished

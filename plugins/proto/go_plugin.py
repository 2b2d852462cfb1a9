"""The services that every plugin has, mostly from HashiCorp's go-plugin library."""

from ...framework.formats.protobuf import Empty, Message, field
from . import Method

SERVING = 1


class HealthCheckRequest(Message):
    service: str = field(1)


class HealthCheckResponse(Message):
    status: int = field(1)


class ConnInfo(Message):
    """Tells the plugin where a service of the server listens."""

    service_id: int = field(1)
    network: str = field(2)
    address: str = field(3)


class StdioData(Message):
    data: bytes = field(2)


class MultiplexingSupportResponse(Message):
    supported: bool = field(1)


class VersionReply(Message):
    plugin_version: str = field(1)


HEALTH_CHECK = Method("/grpc.health.v1.Health/Check", HealthCheckRequest, HealthCheckResponse)
START_BROKER_STREAM = Method("/plugin.GRPCBroker/StartStream", ConnInfo, ConnInfo)
STREAM_STDIO = Method("/plugin.GRPCStdio/StreamStdio", Empty, StdioData)
SHUTDOWN = Method("/plugin.GRPCController/Shutdown", Empty, Empty)
MULTIPLEXING_SUPPORT = Method(
    "/pluginutil.multiplexing.PluginMultiplexing/MultiplexingSupport", Empty, MultiplexingSupportResponse
)
VERSION = Method("/logical.PluginVersion/Version", Empty, VersionReply)

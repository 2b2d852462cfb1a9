"""The RabbitMQ secrets engine, which issues dynamic RabbitMQ users.

``config``, ``lease`` and ``roles/<name>`` are stored as JSON. ``management`` is the client for RabbitMQ's API.
"""

from .rabbitmq import RabbitMq

__all__ = ["RabbitMq"]

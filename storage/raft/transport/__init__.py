"""Communication between nodes: typed ``messages``, their ``codec``, the transport interface in ``base``, and its
implementation with mutual ``tls``."""

"""The audit log of all requests and responses, its analysis for anomalies, and client counts.

`broker` is the entry point. Each of its `devices` has a `channel`, which writes entries in groups. `record` collects
the data of one request, `entry` formats it as JSON, and `hashing` hashes sensitive values. The device types are `file`,
`socket`, `syslog` and `http`.
"""

from .broker import AuditFailed, Broker

__all__ = ["AuditFailed", "Broker"]

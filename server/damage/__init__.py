"""Storage damage: the background scrub, reports, healing, and the repair ``engine`` for running and stopped servers.

The pipeline asks ``requests`` what a damaged entry means for a request, and a cluster node asks ``healing`` whether its
data is unreliable.

Until it is repaired, damage fails closed:

- A policy, entity or group: requests with its tokens fail, because it might contain a deny rule.
- An MFA login enforcement: all logins in its namespace and below fail.
- A mount or namespace: after the next unseal, it is unavailable, and other mounts cannot be changed.
- The keyring, the seal, the token salt, an audit device or a built-in mount: the next unseal fails.
- The structure of the database file: logins fail, and so do requests for which a policy or a group might be hidden.
  Root tokens work.

A damaged quota, webhook, snapshot schedule, or CORS or UI header setting has no effect after the next unseal.
"""

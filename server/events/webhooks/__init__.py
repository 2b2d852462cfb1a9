"""Webhooks: signed events that are posted to other servers.

``webhook`` defines the stored record and the signature. ``delivery`` posts the events of one webhook, ``webhooks``
selects and queues events for all of them, and ``authorization`` checks the owner's permissions.
"""

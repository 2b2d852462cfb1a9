"""Webhooks: signed events that are posted to other servers.

``webhook`` defines the stored record and the signature. ``delivery`` posts the events of one webhook, ``webhooks``
selects and queues events for all of them, ``authorization`` checks the owner's permissions, and ``origin`` checks that
the owner still has those that were copied from a token.
"""

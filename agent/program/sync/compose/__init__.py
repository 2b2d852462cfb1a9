"""Brings a change to the containers of a Compose project.

``proof`` establishes, before a file is replaced, that the project's command reproduces its containers. ``update``
touches them only if that holds for all. Both call Compose through the ``client``, and reason about its ``model``.
"""

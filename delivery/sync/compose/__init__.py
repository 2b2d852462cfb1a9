"""Brings a change to the containers of a Compose project.

``proof`` establishes, before a file is replaced, which containers the project's command reproduces. ``notes`` records
those that have an old value. ``update`` recreates the running ones together, if all are proven, and otherwise gives
``advice``. They call Compose through the ``client``, and reason about its ``model``.

``settings`` compares a container with its service, and ``copies`` finds passwords that are written out in the files.
"""

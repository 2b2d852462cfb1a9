"""The server process, from its configuration to its exit code.

``parts`` creates the store, the seals and the audit devices, and ``frontend`` runs the listeners. ``first_start``
initializes a new server, ``dev`` and ``dev_server`` are ``server -dev``, and ``migration`` is ``operator migrate``.
"""

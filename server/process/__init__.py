"""The server process: startup, signals, dev mode, workers, listener certificates and the HTTP edge.

``parts`` creates the store, the seals and the audit devices, and ``frontend`` runs the listeners. ``first_start``
initializes a new server, and ``dev`` is ``server -dev``.
"""

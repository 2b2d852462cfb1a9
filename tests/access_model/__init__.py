"""A model that checks the four access rules of SECURITY.md against random sequences of operations.

``operations/`` changes a real server, ``rules/`` checks what each actor can then do, and ``run.py`` alternates between
them. ``adversary.py`` opposes the operations that remove access. Only ``client.py`` imports the server, so the
model also runs against an earlier release.
"""

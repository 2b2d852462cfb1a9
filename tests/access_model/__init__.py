"""A model that checks the access rules of SECURITY.md against random sequences of operations.

``operations/`` changes a real server, ``rules/`` checks what each actor can then do, and ``run.py`` alternates between
them. ``adversary.py`` opposes the operations that remove access.

The expectations do not come from the server. ``manual.py`` reads the manual's table of credentials, ``people.py``
remembers who has which name, ``events.py`` applies the one to the other, and ``exceptions.py`` lists what they leave
open. Only ``client.py`` imports the server, so the model also runs against the previous release.
"""

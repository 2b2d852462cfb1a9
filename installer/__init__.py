"""``caveau setup``: installs a home server with one command.

``site`` defines the server's paths and host names. ``configuration`` writes its configuration and initial contents,
``installation`` puts Caveau where the service can use it, and ``service`` runs it. ``first_login`` and ``report``
create and show the credentials, which are sent only to a ``private_server``. ``command`` runs these steps in order, and
``undo`` reverts them.

``endpoint`` chooses the public address and the source of TLS, and ``address_change`` changes them later.
``chart_hook`` and ``chart_requests`` give the Helm chart the same keys and initial contents.
"""

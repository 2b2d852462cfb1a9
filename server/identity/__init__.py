"""The identity system, which maps each token to an entity, regardless of the auth method that issued it.

``records`` defines the stored objects. ``store`` reads and writes them, using ``directory``. The other modules each
define the routes for one resource, and ``engine`` combines them.
"""

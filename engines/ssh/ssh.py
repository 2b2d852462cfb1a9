"""The SSH engine, composed of classes with routes. Each of them has its own module."""

from .ca import CaRoutes
from .passwords import PasswordRoutes
from .roles import RoleRoutes
from .signing import SigningRoutes


class Ssh(CaRoutes, RoleRoutes, SigningRoutes, PasswordRoutes):
    """Issue short-lived SSH credentials for users and hosts.

    A role of type ``ca`` signs the SSH keys of users or hosts. A role of type ``otp`` issues one-time passwords.
    """

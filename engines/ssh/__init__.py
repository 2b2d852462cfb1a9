"""The ssh secrets engine: signed SSH certificates and one-time passwords (OTPs).

``keys`` parses and generates keys, and ``certificates`` encodes certificates. ``issuers`` holds the CA keys, and ``ca``
has their routes. ``roles`` defines what clients may request, ``signing`` issues certificates, and ``passwords`` issues
OTPs. ``store`` loads and saves data, and ``ssh`` combines the routes into the engine.
"""

from .ssh import Ssh

__all__ = ["Ssh"]

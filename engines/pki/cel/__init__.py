"""OpenBao's CEL roles: instead of fields, a program decides which certificate a client gets.

``schema`` has the types that programs can use, ``template`` converts their result, ``parsed_csr`` describes signing
requests to them, and ``roles`` has the routes.
"""

from .roles import CelRoutes

__all__ = ["CelRoutes"]

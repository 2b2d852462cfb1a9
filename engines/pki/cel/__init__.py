"""OpenBao's CEL roles, in which a CEL program instead of role fields decides which certificate a client gets.

``schema`` defines the types that programs can use, ``template`` converts their result, ``parsed_csr`` converts CSRs to
program input, and ``roles`` has the routes.
"""

from .roles import CelRoutes

__all__ = ["CelRoutes"]

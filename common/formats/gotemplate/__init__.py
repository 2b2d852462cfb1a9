"""The parser for Go's template language (https://pkg.go.dev/text/template). It runs in linear time.

``lexer`` splits a template into text and tokens, and ``parser`` builds a tree of ``nodes``. Nothing here evaluates a
template: each user decides which nodes and functions it allows. The agent evaluates the whole language
(``agent/template/``). The server evaluates only subsets without loops, for usernames and LDIF
(``engines/name_templates.py``) and for addresses (``server/config/templates.py``).
"""

from .errors import SyntaxProblem, TemplateError, TemplateSyntaxError
from .parser import parse

__all__ = ["SyntaxProblem", "TemplateError", "TemplateSyntaxError", "parse"]

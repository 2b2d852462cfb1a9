"""Agent templates: Go's text/template with the functions of consul-template and Sprig, as in Vault Agent.

``common/formats/gotemplate/`` parses a template, and ``evaluator`` renders it. A template can only call the
functions that it is given, and read the values that they return. ``registry`` lists the functions that do not need a
server.
"""

from ...common.formats.gotemplate import TemplateError
from .consul_collections import Scratch
from .evaluator import Template
from .registry import FUNCTIONS, UNSUPPORTED_FUNCTIONS
from .values import Struct, from_json

__all__ = ["FUNCTIONS", "UNSUPPORTED_FUNCTIONS", "Scratch", "Struct", "Template", "TemplateError", "from_json"]

"""A recursive-descent parser that builds the syntax tree of a template."""

from __future__ import annotations

from collections import deque
from itertools import islice

from .errors import SyntaxProblem, TemplateSyntaxError
from .lexer import Lexer, Token, decode_char, decode_number, decode_string
from .nodes import (
    Action,
    Branch,
    Command,
    Dot,
    Expression,
    FieldChain,
    Function,
    Literal,
    LoopControl,
    Node,
    Nodes,
    Pipeline,
    TemplateCall,
    Text,
    Tree,
    Variable,
)

_DEFAULT_MAX_DEPTH = 100
_KEYWORDS = frozenset({"if", "with", "range", "define", "block", "template", "break", "continue", "else", "end"})
_CONSTANTS = {"true": True, "false": False, "nil": None}


def parse(
    source: str, left_delimiter: str = "{{", right_delimiter: str = "}}", *, max_depth: int = _DEFAULT_MAX_DEPTH
) -> Tree:
    """Parse a template. Blocks and parentheses may each nest ``max_depth`` levels. Raises TemplateSyntaxError."""
    return _Parser(Lexer(source, left_delimiter, right_delimiter), max_depth).parse_tree()


class _Parser:
    def __init__(self, lexer: Lexer, max_depth: int) -> None:
        self._items = iter(lexer)
        self._max_depth = max_depth
        self._tokens: deque[Token] = deque()  # the rest of the current action
        self._line = 1
        self._block_depth = self._parenthesis_depth = 0
        self._definitions: dict[str, Nodes] = {}
        self._function_lines: dict[str, int] = {}

    def parse_tree(self) -> Tree:
        """Parse the whole template, and return its syntax tree with its named templates and the functions it uses.
        Raises TemplateSyntaxError if it is invalid.
        """
        try:
            nodes, terminator = self._parse_nodes()
        except RecursionError:  # blocks and parentheses are both close to the limit
            raise self._too_deep(SyntaxProblem.BLOCKS_TOO_DEEP) from None
        if terminator:
            raise self._error(SyntaxProblem.UNEXPECTED_TOKEN, f"unexpected {{{{{terminator}}}}}", terminator)
        return Tree(nodes, self._definitions, self._function_lines)

    def _peek(self) -> str:
        """Return the text of the next token, or an empty string at the end of the action."""
        return self._tokens[0].text if self._tokens else ""

    def _expect_end_of_action(self) -> None:
        if text := self._peek():
            raise self._error(SyntaxProblem.UNEXPECTED_TOKEN, f"unexpected {text[:32]!r}", text)

    def _error(self, problem: SyntaxProblem, message: str, excerpt: str = "") -> TemplateSyntaxError:
        return TemplateSyntaxError(problem, message, self._line, excerpt)

    def _too_deep(self, problem: SyntaxProblem) -> TemplateSyntaxError:
        return self._error(problem, f"nested deeper than {self._max_depth} levels")

    # Text, actions and blocks

    def _parse_nodes(self) -> tuple[Nodes, str]:
        """Parse up to ``end`` or ``else``. Also returns that keyword, or an empty string at the end of the template."""
        nodes: list[Node] = []
        for item in self._items:
            if isinstance(item, str):
                nodes.append(Text(item))
                continue
            self._tokens, self._line = deque(item.tokens), item.line
            keyword = self._tokens.popleft().text if self._peek() in _KEYWORDS else ""
            match keyword:
                case "end" | "else":
                    return tuple(nodes), keyword
                case "if" | "with" | "range":
                    nodes.append(self._parse_branch(keyword))
                case "define" | "block":
                    nodes += self._parse_definition(keyword)
                case "template":
                    name = self._parse_template_name()
                    nodes.append(TemplateCall(item.line, name, self._parse_pipeline() if self._tokens else None))
                case "break" | "continue":
                    nodes.append(LoopControl(keyword))
                case _:
                    nodes.append(Action(self._parse_pipeline(), item.source))
            self._expect_end_of_action()
        return tuple(nodes), ""

    def _parse_branch(self, keyword: str) -> Branch:
        """Parse an ``if``, ``with`` or ``range`` block, from after its keyword up to its ``end``."""
        line = self._enter_block()
        pipeline = self._parse_pipeline()
        self._expect_end_of_action()
        body, terminator = self._parse_nodes()
        else_body: Nodes = ()
        if terminator == "else" and self._peek() in ("if", "with"):
            # `else if` is a nested branch whose `end` also closes this one.
            else_body, terminator = (self._parse_branch(self._tokens.popleft().text),), "end"
        elif terminator == "else":
            self._expect_end_of_action()
            else_body, terminator = self._parse_nodes()
        self._leave_block(keyword, line, terminator)
        return Branch(keyword, pipeline, body, else_body)

    def _parse_definition(self, keyword: str) -> Nodes:
        """Parse and record a named template. Returns the call that ``block`` implies, or nothing for ``define``."""
        line = self._enter_block()
        name = self._parse_template_name()
        calls = (TemplateCall(line, name, self._parse_pipeline()),) if keyword == "block" else ()
        self._expect_end_of_action()
        self._definitions[name], terminator = self._parse_nodes()
        self._leave_block(keyword, line, terminator)
        return calls

    def _enter_block(self) -> int:
        """Count one more level of nesting. Returns the line on which the block starts."""
        self._block_depth += 1
        if self._block_depth > self._max_depth:
            raise self._too_deep(SyntaxProblem.BLOCKS_TOO_DEEP)
        return self._line

    def _leave_block(self, keyword: str, line: int, terminator: str) -> None:
        """Finish the ``keyword`` block that began on ``line``, and reduce the nesting depth. Raises TemplateSyntaxError
        unless ``terminator``, the action that closed it, is ``end``.
        """
        if terminator != "end":
            raise TemplateSyntaxError(SyntaxProblem.MISSING_END, f"{{{{{keyword}}}}} has no {{{{end}}}}", line, keyword)
        self._block_depth -= 1

    def _parse_template_name(self) -> str:
        """Consume a quoted template name and return it decoded. Raises TemplateSyntaxError if the next token is not a
        string.
        """
        if not self._tokens or self._tokens[0].kind != "string":
            raise self._error(SyntaxProblem.UNEXPECTED_TOKEN, "a template needs a name in quotes", self._peek())
        return decode_string(self._tokens.popleft())

    # Pipelines

    def _parse_pipeline(self) -> Pipeline:
        """Parse commands up to the end of the action or a closing parenthesis."""
        line = self._line
        variables, is_assignment = self._parse_declaration()
        commands: list[Command] = []
        while True:
            operands: list[Expression] = []
            while self._peek() not in ("", "|", ")"):
                operands.append(self._parse_operand())
            if not operands:
                problem = SyntaxProblem.MISSING_COMMAND_AFTER_PIPE if commands else SyntaxProblem.MISSING_COMMAND
                raise self._error(problem, "missing value for command", self._peek())
            commands.append(tuple(operands))
            if self._peek() != "|":
                return Pipeline(line, variables, is_assignment, tuple(commands))
            self._tokens.popleft()

    def _parse_declaration(self) -> tuple[tuple[str, ...], bool]:
        """Parse ``$x :=`` or ``$x, $y :=``, if present. Returns the variables, and whether the operator is ``=``."""
        match ["$" if token.kind == "variable" else token.text for token in islice(self._tokens, 4)]:
            case ["$", ":=" | "=", *_]:
                token_count = 2
            case ["$", ",", "$", ":=" | "="]:
                token_count = 4
            case _:
                return (), False
        texts = [self._tokens.popleft().text for _ in range(token_count)]
        return tuple(texts[::2]), texts[-1] == "="

    def _parse_operand(self) -> Expression:
        """Parse a term and the fields that follow it without a space."""
        token = self._tokens.popleft()
        self._line = token.line
        target, names = (Dot(), [token.text[1:]]) if token.kind == "field" else (self._parse_term(token), [])
        while self._tokens and self._tokens[0].kind == "field" and not self._tokens[0].follows_space:
            names.append(self._tokens.popleft().text[1:])
        return FieldChain(target, tuple(names)) if names else target

    def _parse_term(self, token: Token) -> Expression:
        """Parse the operand that starts with ``token``: a literal, variable, dot, function name or parenthesized
        pipeline.
        """
        match token.kind:
            case "string":
                return Literal(decode_string(token), token.text)
            case "char":
                return Literal(decode_char(token), token.text)
            case "number":
                return Literal(decode_number(token), token.text)
            case "variable":
                return Variable(token.text)
            case "dot":
                return Dot()
            case "word" if token.text in _CONSTANTS:
                return Literal(_CONSTANTS[token.text], token.text)
            case "word":
                self._function_lines.setdefault(token.text, token.line)
                return Function(token.text)
        if token.text != "(":
            raise self._error(SyntaxProblem.UNEXPECTED_TOKEN, f"unexpected {token.text!r}", token.text)
        self._parenthesis_depth += 1
        if self._parenthesis_depth > self._max_depth:
            raise self._too_deep(SyntaxProblem.PARENTHESES_TOO_DEEP)
        pipeline = self._parse_pipeline()
        self._parenthesis_depth -= 1
        if not self._tokens:
            raise TemplateSyntaxError(SyntaxProblem.UNCLOSED_PARENTHESIS, "a parenthesis is not closed", token.line)
        self._tokens.popleft()
        return pipeline

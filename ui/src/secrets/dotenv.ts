// Reads and writes .env files with the quoting rules of Docker Compose. cli/dotenv.py has the same code for the CLI,
// and explains which lines are rejected. Both are tested with tests/secrets/dotenv-vectors.json.

const MAX_EXPANDED_CHARACTERS = 1 << 20; // references to references can grow exponentially
const MAX_PROBLEMS = 20;

const INLINE_SPACE = String.raw`[\t\v\f\r \x85\xa0]`;
const NAME = String.raw`[\p{L}\p{N}_.\[\]\-]+`;
const BLANK_OR_COMMENT = /\p{White_Space}+|#[^\n]*/uy;
const ASSIGNMENT = new RegExp(
  String.raw`(?:export[ \t]+|(?!export[ \t]))(${NAME})${INLINE_SPACE}*(?:=|:(?!\P{White_Space}))(${INLINE_SPACE}*)`,
  "uy",
);
const REST_OF_LINE = /[^\n]*/y;
const QUOTED: Record<string, RegExp> = { "'": /'([^'\\]*(?:\\.[^'\\]*)*)'/sy, '"': /"([^"\\]*(?:\\.[^"\\]*)*)"/sy };
const QUOTED_ASSIGNMENT = new RegExp(
  String.raw`^[ \t]*(?:export[ \t]+)?${NAME}[ \t]*=[ \t]*(?:${QUOTED["'"]?.source}|${QUOTED['"']?.source})`,
  "gmsu",
);
const ESCAPE = /\\([abfnrtv$"\\]|0\d{0,3})/g;
const TEXT_BY_ESCAPE: Record<string, string> = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
  $: "$$",
};
const REFERENCE = /\$(?:\$|([_a-z]\w*)|\{(?:([_a-z]\w*)\})?)/giu;
const ESCAPE_BY_CHARACTER: Record<string, string> = { "\n": "n", "\r": "r", "\t": "t", '"': '"', $: "$", "\\": "\\" };

/** Return the text for an escape sequence in double quotes. Throws for an incomplete octal one. */
function unescape(_: string, code: string): string {
  if (!code.startsWith("0")) return TEXT_BY_ESCAPE[code] ?? code;
  if (!/^0[0-3][0-7][0-7]$/.test(code))
    throw new Error("\\0 must be followed by three octal digits. For a backslash, write \\\\.");
  return String.fromCharCode(parseInt(code, 8));
}

/** Remove each NAME="value", so that a file within a value does not decide the format of the whole text. */
export const withoutQuotedValues = (text: string): string => text.replace(QUOTED_ASSIGNMENT, "");

class UnresolvedError extends Error {}

class Parser {
  private position = 0;
  private expandedCharacters = 0;
  private readonly variables = new Map<string, string | null>(); // null for a skipped variable
  readonly namesWithComment: string[] = [];
  readonly expandedNames = new Set<string>();

  constructor(
    private readonly text: string,
    private readonly onSkip?: (name: string) => void,
  ) {}

  /** Read all assignments. After a problem, continue on the next line so that all problems are reported. */
  parse(): Map<string, string> {
    const problems: string[] = [];
    while (this.position < this.text.length && problems.length < MAX_PROBLEMS) {
      const start = this.position;
      try {
        if (!this.read(BLANK_OR_COMMENT)) this.readAssignment();
      } catch (error) {
        problems.push(`Line ${this.text.slice(0, start).split("\n").length}: ${(error as Error).message}`);
      }
    }
    if (problems.length) throw new Error(problems.join("\n"));
    return new Map([...this.variables].filter((entry): entry is Variable => entry[1] !== null));
  }

  /** Match a sticky pattern at the current position, and advance past the match. */
  private read(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.position;
    const match = pattern.exec(this.text);
    if (match) this.position = pattern.lastIndex;
    return match;
  }

  private readRestOfLine(): string {
    return this.read(REST_OF_LINE)?.[0] ?? "";
  }

  private readAssignment(): void {
    const [, name, space] = this.read(ASSIGNMENT) ?? [];
    if (name === undefined) {
      this.readRestOfLine();
      throw new Error("expected NAME=value. A value with several lines must be in quotes.");
    }
    const quotedPattern = QUOTED[this.text.charAt(this.position)];
    let value: string | null = null;
    try {
      value = quotedPattern ? this.readQuoted(name, quotedPattern) : this.readUnquoted(name, Boolean(space));
    } catch (error) {
      if (!(error instanceof UnresolvedError && this.onSkip)) throw error;
      this.onSkip(name);
    }
    if (this.variables.has(name) && this.variables.get(name) !== value)
      throw new Error(`${name} already has a different value. Remove one of the two lines.`);
    this.variables.set(name, value);
  }

  private readUnquoted(name: string, followsSpace: boolean): string {
    const [text = ""] = this.readRestOfLine().split(" #", 1);
    const value = /^.*\P{White_Space}/su.exec(text)?.[0] ?? "";
    if ((followsSpace && value.startsWith("#")) || value.includes("\t#")) this.namesWithComment.push(name);
    if (value.includes("\r"))
      throw new Error("the line contains a carriage return. Save the file with LF or CRLF line endings.");
    const expanded = this.expand(value);
    if (expanded !== value) this.expandedNames.add(name);
    return expanded;
  }

  private readQuoted(name: string, pattern: RegExp): string {
    const [quoted, content = ""] = this.read(pattern) ?? [];
    if (quoted === undefined) {
      this.position = this.text.length;
      throw new Error("the closing quote is missing. A backslash before a quote escapes that quote.");
    }
    if (!/^\p{White_Space}*(#|$)/u.test(this.readRestOfLine()))
      throw new Error("text follows the closing quote. Write a quote inside the value with a backslash.");
    if (quoted.startsWith("'")) return content.replaceAll("\\'", "'");
    const expanded = this.expand(content.replace(ESCAPE, unescape));
    if (content.replace(ESCAPE, " ").search(REFERENCE) >= 0) this.expandedNames.add(name); // \$ is deliberate
    return expanded;
  }

  /** Replace `$$` and the references to earlier variables. Throws for any other reference. */
  private expand(text: string): string {
    return text.replace(REFERENCE, (reference, bare?: string, braced?: string) => {
      if (reference === "$$") return "$";
      const value = this.variables.get(bare ?? braced ?? "");
      if (value == null) {
        throw new UnresolvedError(
          "$ can only refer to an earlier variable in the file, as $NAME or ${NAME}. Compose replaces an unset one with nothing, so check which value the service gets. For a literal $, put the value in single quotes.",
        );
      }
      this.expandedCharacters += value.length;
      if (this.expandedCharacters > MAX_EXPANDED_CHARACTERS)
        throw new Error("the references to other variables expand to too much text.");
      return value;
    });
  }
}

/**
 * Return the variables in a .env file. Throws with one line of text for each ambiguous line, without its value. `warn`
 * is called once if some values include text that other tools read as a comment. With `onSkip`, a variable with an
 * unresolved reference is reported there and omitted. `warnOfExpansion` is called once if a $ has changed some values.
 */
export function parseDotenv(
  text: string,
  warn?: (warning: string) => void,
  onSkip?: (name: string) => void,
  warnOfExpansion?: (warning: string) => void,
): Map<string, string> {
  const endsLinesWithCr = !text.trim().includes("\n") && withoutQuotedValues(text.trim()).includes("\r");
  const parser = new Parser((endsLinesWithCr ? text.replaceAll("\r", "\n") : text).replace(/^\ufeff/, ""), onSkip);
  const variables = parser.parse();
  const names = parser.namesWithComment.join(", ");
  if (names)
    warn?.(
      `As in Docker Compose, # and the text after it are part of the value of ${names}. A shell reads a comment there.`,
    );
  if (parser.expandedNames.size)
    warnOfExpansion?.(
      `As in Docker Compose, $$ becomes $ and $NAME is replaced in ${[...parser.expandedNames].join(", ")}. To keep a value as it is written, put it in single quotes.`,
    );
  return variables;
}

/** Return a variable name for each key, with _ for what a name cannot contain. A key stays if that name is taken. */
export function toVariableNames(keys: string[]): string[] {
  const taken = new Set(keys);
  return keys.map((key) => {
    const name = key.match(new RegExp(NAME, "gu"))?.join("_") ?? key;
    if (taken.has(name)) return key;
    taken.add(name);
    return name;
  });
}

/** Quote a value in the simplest way that preserves it. */
function quote(value: string): string {
  if (!/[\s\p{Cc}"#$&'();<>\\`{|}]|(^|[:=])~/u.test(value)) return value;
  if (!/['\\\p{Cc}]/u.test(value)) return `'${value}'`;
  const escape = (character: string): string =>
    `\\${ESCAPE_BY_CHARACTER[character] ?? character.charCodeAt(0).toString(8).padStart(4, "0")}`;
  return `"${value.replace(/["$`\\\p{Cc}]/gu, escape)}"`;
}

const EVALUATED_INDEX = /^[\p{L}\p{N}_]+(\[\d+\])*\[(?!\d+\])/u;
const ARITHMETIC_NAME = new RegExp(
  "^(BASHPID|COLUMNS|E?[GU]ID|ERRNO|FUNCNEST|HIST(CMD|SIZE)|KEYTIMEOUT|LINE(NO|S)|LISTMAX|MAILCHECK|OPTIND|PERIOD" +
    "|S?RANDOM|SAVEHIST|SECONDS|SHLVL|TRY_BLOCK_(ERROR|INTERRUPT)|ZLE_RPROMPT_INDENT)$",
);
const EXPANDED_NAME = /^((BASH_)?ENV|MAILPATH|R?(PROMPT|PS)\d?)$/;
const COMMAND_NAME = /^(PROMPT_COMMAND|BASH_(ALIASES|CMDS)|(chpwd|periodic|precmd|preexec|zsh\w+)_functions)$/;

const BALANCED_BRACKETS = /^[^[\]]*(\[[^[\]]*\][^[\]]*)*$/;
const SUBSTITUTION = /\$(?![\w ]|\{\w+\}|$)|`|\\[0-7]/;

type Variable = [name: string, value: string];

/** Return whether this variable could make a shell run a command, whatever the other variables contain. */
function runsCommand([name, value]: Variable): boolean {
  const [shellName = ""] = name.split("[", 1);
  if (COMMAND_NAME.test(shellName) || (EVALUATED_INDEX.test(name) && !BALANCED_BRACKETS.test(name))) return true;
  return EXPANDED_NAME.test(shellName) && SUBSTITUTION.test(value);
}

/** Return whether this variable could make a shell evaluate other variables as arithmetic. */
function isEvaluated([name, value]: Variable): boolean {
  const [shellName = ""] = name.split("[", 1);
  if (EVALUATED_INDEX.test(name)) return true;
  if (ARITHMETIC_NAME.test(shellName)) return !/^\d*$/.test(value);
  return EXPANDED_NAME.test(shellName) && value.includes("$") && value.includes("[");
}

function expandsInIndex(variable: Variable): boolean {
  const line = variable.join("=");
  const [start, end] = [line.indexOf("["), line.lastIndexOf("]")];
  return start >= 0 && end > start && /[$`]/.test(line.slice(start, end));
}

/**
 * Return a .env file with one line for each variable. Throws for an invalid or unsafe name.
 * `warn` is called once if a shell would evaluate some variables, but they could run only a command from elsewhere.
 */
export function renderDotenv(variables: Variable[], warn?: (warning: string) => void): string {
  const validName = new RegExp(`^${NAME}$`, "u");
  const invalid = variables.flatMap(([name]) => (validName.test(name) ? [] : [`“${name}”`]));
  if (invalid.length)
    throw new Error(`Variable names can contain only letters, digits and _ . - [ ], so rename ${invalid.join(", ")}.`);
  const names = (matching: Variable[]): string => matching.map(([name]) => `“${name}”`).join(", ");
  const evaluated = variables.filter(isEvaluated);
  let unsafe = variables.filter(runsCommand);
  if (!unsafe.length && variables.some(expandsInIndex)) unsafe = evaluated;
  if (unsafe.length) throw new Error(`A shell that loads the file could run a command, so rename ${names(unsafe)}.`);
  if (evaluated.length)
    warn?.(`Shells evaluate ${names(evaluated)}, so do not load this file into one together with untrusted files.`);
  return variables.map(([name, value]) => `${name}=${quote(value)}\n`).join("");
}

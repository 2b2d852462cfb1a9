// Parses a policy's rules for display only; the server's parser is authoritative. Anything outside the supported subset
// of HCL and JSON yields no rules rather than a guess.

export interface PolicyRule {
  path: string;
  capabilities: string[];
  /** The names of the rule's other settings, such as `allowed_parameters`. */
  conditions: string[];
}

/** The values that HCL and JSON share. A block may repeat a key. */
type Value = string | Value[] | Block;
class Block {
  constructor(readonly entries: [names: string[], value: Value][]) {}
}

/** Matches whitespace or a comment, or captures a string, a word or punctuation. */
const TOKEN = /\s+|#.*|\/\/.*|\/\*[^]*?\*\/|("(?:[^"\\\n]|\\.)*"|[\w.+-]+|[{}[\]=:,])/y;

/** The capabilities that each value of a rule's legacy `policy` setting grants. */
const LEGACY_POLICY_CAPABILITIES: Record<string, string[]> = {
  deny: ["deny"],
  read: ["read", "list"],
  write: ["create", "read", "update", "delete", "list"],
  sudo: ["create", "read", "update", "delete", "list", "sudo"],
};

/** Split policy text into tokens, dropping whitespace and comments. Throws SyntaxError on anything else. */
function tokenize(text: string): string[] {
  const tokens: string[] = [];
  for (TOKEN.lastIndex = 0; TOKEN.lastIndex < text.length;) {
    const match = TOKEN.exec(text);
    if (!match) throw new SyntaxError("this is no policy");
    if (match[1]) tokens.push(match[1]);
  }
  return tokens;
}

class Parser {
  constructor(private readonly rest: string[]) {
    rest.reverse(); // so that pop() returns the next token
  }

  private accept(...symbols: string[]): boolean {
    const matches = symbols.includes(this.rest.at(-1) ?? "");
    if (matches) this.rest.pop();
    return matches;
  }

  private parseWord(): string {
    const next = this.rest.pop() ?? "";
    if (!/^["\w.+-]/.test(next)) throw new SyntaxError("a name or value is missing");
    return next.startsWith('"') ? (JSON.parse(next) as string) : next;
  }

  private parseValue(): Value {
    if (this.accept("{")) return this.parseBlock("}");
    if (!this.accept("[")) return this.parseWord();
    const result: Value[] = [];
    while (!this.accept("]")) {
      result.push(this.parseValue());
      this.accept(",");
    }
    return result;
  }

  /** Parse entries up to the `end` token or, if that is undefined, to the end of the input. */
  private parseBlock(end?: string): Block {
    const entries: Block["entries"] = [];
    while (end ? !this.accept(end) : this.rest.length) {
      const names = [this.parseWord()];
      while (!this.accept("=", ":") && this.rest.at(-1) !== "{") names.push(this.parseWord());
      entries.push([names, this.parseValue()]);
      this.accept(",");
    }
    return new Block(entries);
  }

  parseDocument(): Block {
    const isJson = this.accept("{");
    const result = this.parseBlock(isJson ? "}" : undefined);
    if (this.rest.length) throw new SyntaxError("there is text after the end");
    return result;
  }
}

/** Convert the block of a `path` entry to a rule, expanding the legacy `policy` setting. */
function toRule(path: string, value: Value): PolicyRule {
  if (!(value instanceof Block)) throw new SyntaxError("a rule has no block");
  const capabilities: string[] = [];
  let shorthand: string[] = [];
  const conditions = new Set<string>();
  for (const [[name = ""], setting] of value.entries) {
    if (name === "capabilities") capabilities.push(...[setting].flat().map(String));
    else if (name === "policy")
      shorthand = LEGACY_POLICY_CAPABILITIES[String(setting)] ?? []; // the last one wins
    else if (name !== "comment") conditions.add(name);
  }
  return { path: path.replace(/^\//, ""), capabilities: [...shorthand, ...capabilities], conditions: [...conditions] };
}

/** Parse the rules of an HCL or JSON policy. Returns null if the text is incomplete or uses unsupported syntax. */
export function parsePolicyRules(text: string): PolicyRule[] | null {
  try {
    return new Parser(tokenize(text)).parseDocument().entries.flatMap(([[kind, ...paths], value]) => {
      if (kind === "name") return [];
      if (kind !== "path" || paths.length > 1) throw new SyntaxError("this is no rule");
      if (paths[0] !== undefined) return [toRule(paths[0], value)];
      if (!(value instanceof Block)) throw new SyntaxError("a rule has no path");
      return value.entries.map(([names, value]) => toRule(names.join(" "), value)); // the JSON form
    });
  } catch {
    return null;
  }
}

// A strict CSV parser.
// Papa Parse and csv-parse mishandle mixed line endings and KeePass's backslash escapes: they silently drop rows or
// alter passwords. This parser rejects ambiguous input and reports the line number.

import { ImportError } from "./item";

export interface CsvRow {
  /** The 1-based line on which the row starts. */
  line: number;
  cells: string[];
}

const LINE_BREAK = /\r\n|\r|\n/y;
const ALL_LINE_BREAKS = /\r\n|\r|\n/g;

// A quoted cell, including any spaces around the quotes.
const QUOTED_CELL = {
  doubled: / *"([^"]*(?:""[^"]*)*)" */y,
  backslash: / *"([^"\\]*(?:\\["\\][^"\\]*)*)" */y,
};
const ESCAPE_SEQUENCE = { doubled: /"(")/g, backslash: /\\(["\\])/g };
const UNQUOTED_CELL = { ",": /[^,\r\n]*/y, ";": /[^;\r\n]*/y, "\t": /[^\t\r\n]*/y, "|": /[^|\r\n]*/y };

export type Separator = keyof typeof UNQUOTED_CELL;
export const SEPARATORS = Object.keys(UNQUOTED_CELL) as Separator[];

export interface CsvDialect {
  separator: Separator;
  /** How a quote is escaped inside a quoted cell. */
  quoting?: keyof typeof QUOTED_CELL;
  /** Whether a space follows each separator, as in hand-written files. */
  spaced?: boolean;
}

/** Yield the non-empty rows, preserving line breaks inside quoted cells. Throws ImportError on malformed quoting. */
export function* parseCsvRows(
  text: string,
  { separator, quoting = "doubled", spaced = false }: CsvDialect,
): Generator<CsvRow> {
  let position = 0;
  let line = 1;
  const consume = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = position;
    const match = pattern.exec(text);
    if (match) position = pattern.lastIndex;
    return match;
  };
  const readCell = (): string => {
    const start = position;
    const quoted = consume(QUOTED_CELL[quoting]);
    const atCellEnd = position === text.length || [separator, "\r", "\n"].includes(text[position] ?? "");
    if (quoted && atCellEnd) {
      line += quoted[0].match(ALL_LINE_BREAKS)?.length ?? 0;
      return (quoted[1] ?? "").replace(ESCAPE_SEQUENCE[quoting], "$1");
    }
    position = start;
    const unquoted = consume(UNQUOTED_CELL[separator])?.[0] ?? "";
    if (/^ *"/.test(unquoted)) {
      throw new ImportError(
        `The quotation marks in line ${line} are not valid CSV. Export the file again, or correct the line: ` +
          'a quoted cell must start and end with ", and each " inside it must be doubled.',
      );
    }
    return unquoted;
  };
  while (position < text.length) {
    const row: CsvRow = { line, cells: [readCell()] };
    while (text[position] === separator) {
      position += spaced && text[position + 1] === " " ? 2 : 1;
      row.cells.push(readCell());
    }
    if (consume(LINE_BREAK)) line++;
    if (row.cells.some((value) => value.trim())) yield row;
  }
}

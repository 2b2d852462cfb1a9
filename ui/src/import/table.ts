// Detects the dialect, header and columns of CSV files from password managers, browsers and spreadsheets.

import { type CsvDialect, type CsvRow, parseCsvRows, type Separator, SEPARATORS } from "./csv";
import {
  columnKindsFromHeaders,
  FIELD_NAME_COLUMN,
  FOLDER_COLUMN,
  headerMatches,
  IGNORED_COLUMN,
  isHeaderRow,
  NAME_COLUMN,
} from "./headers";
import { ImportError, NOTES_FIELD, PASSWORD_FIELD, URL_FIELD, USERNAME_FIELD } from "./item";

export interface CsvTable {
  rows: CsvRow[];
  /** The index of the header row, or -1. Any rows above it are titles. */
  headerIndex: number;
  /** Whether this is a LastPass export with HTML entities such as &amp;. */
  hasEntities?: boolean;
  /** Whether to decode them. */
  escaped: boolean;
}

/** Excel's optional first line, which declares the separator. */
const SEPARATOR_DIRECTIVE = /^sep=(.)(?=[\r\n])/i;

/** The number of rows inspected to detect the separator and the header. */
const SAMPLE_ROWS = 20;

/** Return the header cells or, without a header, an empty string for each column of the widest row. */
export function columnHeaders({ rows, headerIndex }: CsvTable): string[] {
  const headers = rows[headerIndex]?.cells.map((cell) => cell.trim());
  const width = rows.reduce((widest, { cells }) => Math.max(widest, cells.length), 0);
  return headers ?? Array.from({ length: width }, () => "");
}

/** Return the index of the first row with several filled cells if it is a header, else -1. Rows above it are titles. */
function findHeaderIndex(rows: CsvRow[]): number {
  const first = rows.findIndex(({ cells }) => cells.filter((cell) => cell.trim()).length > 1);
  return isHeaderRow(rows[first]?.cells ?? []) ? first : -1;
}

/** Parse up to SAMPLE_ROWS rows with a separator, stopping silently at the first error. */
function sampleRows(text: string, separator: Separator): CsvRow[] {
  const rows: CsvRow[] = [];
  try {
    for (const row of parseCsvRows(text, { separator })) if (rows.push(row) === SAMPLE_ROWS) break;
  } catch {
    // Another separator may fit. If none does, parsing the whole file reports the error.
  }
  return rows;
}

/** Choose the separator that yields a header or, failing that, the most rows of equal width. */
function findSeparator(text: string): Separator {
  const score = (separator: Separator): number => {
    const rows = sampleRows(text, separator);
    const widths = rows.map(({ cells }) => cells.length).filter((width) => width > 1);
    const consistentRows = Math.max(
      0,
      ...widths.map((width) => widths.filter((candidate) => candidate === width).length),
    );
    return (findHeaderIndex(rows) >= 0 ? SAMPLE_ROWS : 0) + consistentRows;
  };
  return SEPARATORS.reduce((best, candidate) => (score(candidate) > score(best) ? candidate : best));
}

/** Check whether a space follows every separator on a line (1-based). */
function isSpaced(text: string, separator: Separator, line: number): boolean {
  const [, ...cells] = text.split(/\r\n|\r|\n/, line)[line - 1]?.split(separator) ?? [];
  return cells.some((cell) => cell.trim()) && cells.every((cell) => !cell || cell.startsWith(" "));
}

/**
 * Parse KeePass's "CSV (1.x)" format, which quotes all cells and escapes quotes and backslashes with a backslash.
 * Throws ImportError if another application re-saved the file, so that its backslashes are ambiguous.
 */
function parseKeePassCsv(text: string, dialect: CsvDialect): CsvRow[] {
  const hasEscapes = /\\[\\"]/.test(text);
  if (hasEscapes && /"Account"/i.test(text)) {
    try {
      return [...parseCsvRows(text, { ...dialect, quoting: "backslash" })];
    } catch {
      // KeePass's documentation also suggests creating such files in LibreOffice, which doubles quotes. In those, a
      // backslash precedes a quote only at the end of a cell.
      if (!/\\"(?!\s*([,;\t|\r\n]|$))/.test(text)) return [...parseCsvRows(text, dialect)];
    }
  } else if (!hasEscapes) {
    return [...parseCsvRows(text, dialect)];
  }
  throw new ImportError(
    "This KeePass export was saved again by another application, which changed passwords that contain a backslash " +
      "or a quotation mark. Export it again and import the file without editing it.",
  );
}

/**
 * Parse CSV text, detecting its separator, quoting and header. Throws ImportError if it is malformed or has no entries.
 */
export function parseTable(text: string): CsvTable {
  const declared = SEPARATOR_DIRECTIVE.exec(text)?.[1];
  const body = text.replace(SEPARATOR_DIRECTIVE, "");
  const separator = SEPARATORS.find((cell) => cell === declared) ?? findSeparator(body);
  const sample = sampleRows(body, separator);
  const topRow = sample[Math.max(0, findHeaderIndex(sample))];
  const dialect = { separator, spaced: isSpaced(body, separator, topRow?.line ?? 1) };
  const isKeePass = ["Account", "Login Name"].every((name) => topRow?.cells.some((cell) => headerMatches(cell, name)));
  const rows = isKeePass ? parseKeePassCsv(body, dialect) : [...parseCsvRows(body, dialect)];
  const headerIndex = isEnpass(rows) ? -1 : findHeaderIndex(rows);
  if (rows.length < headerIndex + 2 || !rows.some(({ cells }) => cells.length > 1)) {
    throw new ImportError(
      "This file contains no CSV entries. It needs one line per entry, with commas between the cells.",
    );
  }
  const isLastPass = rows[headerIndex]?.cells.some((cell) => headerMatches(cell, "grouping"));
  const hasEntities = Boolean(isLastPass) && /&(amp|lt|gt|quot|#39);/.test(text);
  // An export that escapes has no raw &, so with one, the entities are part of the values.
  return { rows, headerIndex, hasEntities, escaped: hasEntities && !/&(?!(amp|lt|gt|quot|#39);)/.test(text) };
}

/** Detect Enpass's headerless CSV, in which each row is a name followed by pairs of label and value. */
function isEnpass(rows: CsvRow[]): boolean {
  const labelled = rows.filter(({ cells }) =>
    cells.some((cell, index) => index % 2 && /^(\*?Password|Username|E-mail|Website)$/.test(cell)),
  );
  return 2 * labelled.length > rows.length && !rows.every(({ cells }) => isHeaderRow(cells));
}

/** The fixed columns of Keeper's headerless CSV. The last is a shared folder; pairs of name and value follow. */
const KEEPER_COLUMNS = [
  FOLDER_COLUMN,
  NAME_COLUMN,
  USERNAME_FIELD,
  PASSWORD_FIELD,
  URL_FIELD,
  NOTES_FIELD,
  IGNORED_COLUMN,
];

/** Detect Keeper's headerless CSV by its width, its names and the URLs in its fifth column. */
function isKeeper(rows: CsvRow[]): boolean {
  const urls = rows.map(({ cells }) => cells[KEEPER_COLUMNS.indexOf(URL_FIELD)] ?? "");
  return (
    rows.some(({ cells }) => cells.length >= KEEPER_COLUMNS.length) &&
    rows.every(({ cells }) => cells[KEEPER_COLUMNS.indexOf(NAME_COLUMN)]) &&
    urls.some(Boolean) &&
    urls.every((url) => !url || /^\S+[.:]\S+$/.test(url))
  );
}

/** Guess each column's kind. Without a header, only Enpass and Keeper are recognized; otherwise all are ignored. */
export function guessColumnKinds(table: CsvTable): string[] {
  const headers = columnHeaders(table);
  if (table.headerIndex >= 0) return columnKindsFromHeaders(headers);
  const leadingKinds = isEnpass(table.rows) ? [NAME_COLUMN] : isKeeper(table.rows) ? KEEPER_COLUMNS : null;
  return headers.map((_, index) =>
    leadingKinds ? (leadingKinds[index] ?? (index % 2 ? FIELD_NAME_COLUMN : IGNORED_COLUMN)) : IGNORED_COLUMN,
  );
}

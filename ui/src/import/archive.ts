// Parses exports that are zip archives. The file names inside identify the product.

import { strFromU8, unzipSync } from "fflate";
import { ImportError, type ParsedExport, REASON_ATTACHMENT } from "./item";
import { parseJsonExport } from "./json";
import { parseOnePassword } from "./onepassword";

const MAX_UNZIPPED_BYTES = 256 * 2 ** 20;

/** The file that holds the entries, and its parser. */
const PARSERS: [RegExp, (text: string) => ParsedExport][] = [
  [/^export\.data$/, parseOnePassword],
  [/^(Proton Pass\/)?data\.json$/, parseJsonExport], // Proton Pass, and Bitwarden with attachments
];

/** Files that identify an unsupported archive, with advice for the user. */
const UNSUPPORTED_ARCHIVES: [RegExp, string][] = [
  [
    /^(Proton Pass\/)?data\.pgp$/,
    "This Proton Pass export is encrypted. Export again from Proton Pass in JSON or CSV format.",
  ],
  [
    /^(xl\/workbook\.xml|content\.xml)$/,
    "This file is a spreadsheet. Save it as a UTF-8 CSV file and import that file.",
  ],
  [
    /(^|\/)credentials\.csv$/,
    "This is a Dashlane archive. Extract it and import the CSV files one at a time, starting with credentials.csv.",
  ],
  [/\.(csv|json|xml)$/, "Extract this archive and import its files one at a time."],
];

/** Return the original file name if `path` is a 1Password or Bitwarden attachment. */
const attachmentName = (path: string): string | undefined =>
  /^(?:files\/(?:.*?__)?|attachments\/.*?\/)([^/]+)$/.exec(path)?.[1];

/** Parse a zip export, reporting its attachments as skipped. Throws ImportError if it is damaged or unsupported. */
export function parseArchive(bytes: Uint8Array): ParsedExport {
  const names: string[] = [];
  let files: Record<string, Uint8Array>;
  try {
    files = unzipSync(bytes, {
      filter: ({ name, originalSize }) => {
        names.push(name);
        return originalSize <= MAX_UNZIPPED_BYTES && PARSERS.some(([pattern]) => pattern.test(name));
      },
    });
  } catch {
    throw new ImportError("This archive is damaged. Export it again.");
  }
  const [name = "", data] = Object.entries(files)[0] ?? [];
  const parser = PARSERS.find(([pattern]) => pattern.test(name))?.[1];
  if (!parser || !data) {
    const advice = UNSUPPORTED_ARCHIVES.find(([pattern]) => names.some((entryName) => pattern.test(entryName)))?.[1];
    throw new ImportError(advice ?? "This archive is not a 1Password, Proton Pass or Bitwarden export.");
  }
  const parsed = parser(strFromU8(data));
  const attachments = names.map(attachmentName).filter((entryName) => entryName !== undefined);
  return {
    ...parsed,
    skippedParts: [
      ...parsed.skippedParts,
      ...attachments.map((entryName) => ({ name: entryName, reason: REASON_ATTACHMENT })),
    ],
  };
}

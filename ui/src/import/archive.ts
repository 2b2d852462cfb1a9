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
    "This export of Proton Pass is encrypted. There, choose the file format JSON or CSV.",
  ],
  [/^(xl\/workbook\.xml|content\.xml)$/, "This is a spreadsheet. Save it as a CSV file in UTF-8, and import that."],
  [
    /(^|\/)credentials\.csv$/,
    "This is an export of Dashlane. Unpack it, and import the tables in it one after the other, first credentials.csv.",
  ],
  [/\.(csv|json|xml)$/, "Unpack this archive, and import the files in it one after the other."],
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
    throw new ImportError(advice ?? "This archive is no export of 1Password, Proton Pass or Bitwarden.");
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

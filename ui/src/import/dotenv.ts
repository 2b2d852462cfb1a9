// Reads a .env file as one secret.

import { parseDotenv } from "../secrets/dotenv";
import { otherFormatAdvice } from "../secrets/import-formats";
import { verbatim } from "../translation";
import { ImportError, type Values } from "./item";

export interface DotenvFile {
  /** The suggested name of the secret. Empty unless the file has a name such as immich.env. */
  name: string;
  variables: Values;
  warnings: string[];
  skippedNames: string[];
}

/** Return null if the file is not a .env file. Throws ImportError, also for SOPS files and Kubernetes Secrets. */
export function parseDotenvFile(text: string, fileName: string): DotenvFile | null {
  const firstLine = /^[ \t]*([^#\s].*)/m.exec(text)?.[1] ?? "";
  // Excel names its delimiter in a first line such as "sep=;".
  if (/\.[ct]sv$/i.test(fileName) || /^sep=\W+$/i.test(firstLine)) return null;
  const isDotenv = /(^|\.)env(\.(?!ya?ml$)|$)/i.test(fileName) || /^(export\s+)?[\w.-]+\s*=/.test(firstLine);
  // The notes in a table can contain anything, so only files that start like .env, YAML or INI are examined.
  const advice = (isDotenv || /^(---|\[|[\w./-]+:(\s|$))/.test(firstLine)) && otherFormatAdvice(text, fileName);
  if (advice) throw new ImportError(advice);
  if (!isDotenv) return null;
  const name = /^(.*)\.env(\.txt)?$/i.exec(fileName)?.[1] ?? "";
  const warnings: string[] = [];
  const skippedNames: string[] = [];
  try {
    const variables = parseDotenv(
      text,
      (warning) => warnings.push(warning),
      (skipped) => skippedNames.push(skipped),
      (warning) => warnings.push(warning),
    );
    return { name, variables: Object.fromEntries(variables), warnings, skippedNames };
  } catch (error) {
    throw new ImportError(verbatim((error as Error).message));
  }
}

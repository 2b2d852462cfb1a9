// Recognizes SOPS files and Kubernetes Secrets, whose lines would also pass as those of a .env file.
// cli/import_formats.py has the same checks.

import { quoteShell } from "../quoting";
import { verbatim } from "../translation";
import { withoutQuotedValues } from "./dotenv";

const CIPHERTEXT = /^[^\n#=]*[=:][ \t]*"?ENC\[AES256_GCM,data:/m;
const DOTENV_CIPHERTEXT = /^[^\n#=]*=ENC\[/m;
const WHOLE_FILE_CIPHERTEXT = /^\s*\{\s*"data":\s*"ENC\[[^"]*",\s*"sops":/;
const API_VERSION = /^[ \t-]*"?apiVersion"?:/m;
const SECRET_KIND = /^[ \t-]*"?kind"?:[ \t]*["']?(\w*Secret\b|ENC\[)/m;

/** Return a message with the command that imports a SOPS file or a manifest, or null for any other text. */
export function otherFormatAdvice(content: string, fileName: string): string | null {
  const text = withoutQuotedValues(content.replaceAll("\r", "\n"));
  const isManifest = API_VERSION.test(text) && SECRET_KIND.test(text);
  if (CIPHERTEXT.test(text)) {
    const type = DOTENV_CIPHERTEXT.test(text) ? "dotenv" : WHOLE_FILE_CIPHERTEXT.test(text) ? "binary" : "";
    const options = type ? `--input-type ${type} --output-type ${type}` : "--output-type json";
    const command = type || isManifest ? "import" : "put";
    const pipe = `sops decrypt ${options} ${quoteShell(fileName || "FILE")} | caveau kv ${command} secret/NAME -`;
    const advice = `This file is encrypted with SOPS. Decrypt and import it in a terminal:\n${verbatim(pipe)}`;
    if (type !== "dotenv") return advice;
    const literal = pipe.replace("--output-type dotenv", "--output-type json").replace("kv import", "kv put");
    return `${advice}\nIf the service uses "sops exec-env", which takes quotes, $ and # literally, run this instead:\n${verbatim(literal)}`;
  }
  if (!isManifest) return null;
  const pipe = "kubectl get secret NAME -o json | caveau kv import secret/NAME -";
  return `This file is a Kubernetes manifest. Import each Secret in a terminal:\n${verbatim(pipe)}`;
}

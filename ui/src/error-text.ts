// Rewords the API's errors for readers who do not know its terms. The API keeps its messages, which clients compare.

import { ApiError } from "./api";
import { withLocalTimes } from "./format";
import { serverText, verbatim } from "./translation";

/** Pairs of the server's message and its replacement, in which NAME stands for the pattern's group. */
const REWORDINGS: [RegExp, string][] = [
  [/^an? (?:user|entity) named (.+) already exists/, "The username NAME is already taken. Choose another one."],
  [/^another entity still has the alias (\S+)/, "A former user still has the username NAME. Delete that user first."],
  [
    /^name must have 1 to 128 letters/,
    "A username has up to 128 digits and letters without accents, with dots or hyphens between them.",
  ],
  [/^an object with this name already exists/, "This name is already taken. Choose another one."],
  [/^(?:entity|group) name is already in use/, "This name is already taken. Choose another one."],
  [
    /^a secret already exists at (.+): move it to another path/,
    "There is a newer secret at NAME. Move it to another path first.",
  ],
  [/^a secret already exists at (.+)/, "There is already a secret at NAME. Choose another path."],
  [/^path (?:is )?already in use(?: at .*)?$/, "This path is already in use. Choose another one."],
  [/^(?:from|to) must be the path of a secret/, "Start the path with the name of a mount, such as secret/wifi."],
  [/^the new password must differ/, "The new password must be different from the current one."],
  [
    /^current_code was not accepted: code already used/,
    "The code from your current app was already used. Wait for the next one.",
  ],
  [
    /^current_code was not accepted: maximum .* (\d+) seconds/,
    "You have entered too many wrong codes. Try again in NAME seconds.",
  ],
  [
    /^current_code was not accepted/,
    "The code from your current app, or the recovery code, was not accepted. Check it and try again.",
  ],
  [/^current_code is required/, "Two-factor authentication is already on. Close this dialog to see its settings."],
  [
    /^the current password is wrong/,
    "The current password is wrong. If you have just changed it, log in again with the new one.",
  ],
  [/^'key' must be a valid hex or base64 string/, "This is not a key. Check that you have copied all of it."],
  [/^invalid key: failed to verify recovery key/, "This recovery key is wrong. The unseal key does not work here."],
  [/^the password is wrong/, "The password is wrong."],
  [/^the password has more than/, "This password is too long."],
  [
    /^could not verify hash file, possibly the snapshot is using a different set of unseal keys/,
    "This snapshot is from another server, or has other unseal keys. If you have its keys, restore it with the command “caveau operator raft snapshot restore -force FILE”, and then unseal this server with them.",
  ],
  [
    /^the snapshot is using a different set of unseal keys/,
    "The unseal keys were replaced after this snapshot was taken. If you have the old keys, restore it with the command “caveau operator raft snapshot restore -force FILE”, and then unseal this server with them.",
  ],
  [
    /^(?:metadata )?check-and-set parameter d(?:id|oes) not match/,
    "Somebody has changed this in the meantime, so your change was not saved. Open it, and make the change again.",
  ],
  [/^invalid entity ID/, "One of the selected users no longer exists. Reload the page, and select the others again."],
  [
    /^cannot satisfy request, .* beyond the expiration of the CA certificate at (\S+Z)/,
    "The certificate would outlast its CA, which expires on NAME. Choose a shorter lifetime, or renew the CA.",
  ],
  [
    /^permission denied: .* for (\S+?)[;,] .*control group approval/,
    "NAME needs an approval, which a move, a copy or a restore cannot wait for. Use a token that needs none, such as a root token.",
  ],
  [/^Not found\.$/, "This item was not found. It may have been deleted."],
  [/^permission denied$/, "You do not have permission to do this."],
];

/** Return the text to display for an error. */
export function errorText(error: Error): string {
  if (!(error instanceof ApiError) || !error.status) return error.message;
  for (const [pattern, text] of REWORDINGS) {
    const match = pattern.exec(error.message);
    if (match) return text.replace("NAME", () => verbatim(withLocalTimes(match[1] ?? "")));
  }
  return serverText(error.message);
}

import { nullOnStatus } from "../api";
import type { GrantsByPath } from "../identity/grants-api";
import { searchSecrets } from "../secrets/search-api";

/** Check whether the most specific grant for a secret allows reading it. */
function isReadable(grants: GrantsByPath, secret: string): boolean {
  const matching = Object.keys(grants).filter((path) =>
    path.endsWith("/") ? secret.startsWith(path) : secret === path,
  );
  const [longest] = matching.sort((a, b) => b.length - a.length);
  return longest !== undefined && grants[longest] !== "writer";
}

/** List the existing secrets that the grants allow reading, as paths that start with the mount. */
export async function listReadableSecrets(grants: GrantsByPath): Promise<string[]> {
  const secretsIn = async (path: string): Promise<string[]> =>
    path.endsWith("/")
      ? ((await nullOnStatus(searchSecrets({ folder: path }), 400, 403)) ?? []).map((hit) => hit.path)
      : [path];
  const secrets = (await Promise.all(Object.keys(grants).map(secretsIn))).flat();
  return [...new Set(secrets)].filter((secret) => isReadable(grants, secret)).sort();
}

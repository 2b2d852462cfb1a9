// Path suggestions for writing a policy rule.

import { encodePath, get } from "../api";
import { listMounts } from "../engines/mounts";

/** List the paths of all visible secrets engines and auth methods, sorted. */
export async function listMountPaths(): Promise<string[]> {
  const [secret, auth] = await Promise.all([listMounts("secret"), listMounts("auth")]);
  return [...secret.map(({ path }) => path), ...auth.map(({ path }) => `auth/${path}`)].sort();
}

/** List a mount's API paths as policy patterns, with `*` and `+` in place of path parameters. */
export async function listApiPaths(mount: string): Promise<string[]> {
  const { openapi } = await get<{ openapi: { paths: Record<string, unknown> } }>(`${encodePath(mount)}?help=1`);
  const patterns = Object.keys(openapi.paths).map((path) =>
    path
      .slice(1)
      .replace(/{\w+}$/, "*")
      .replace(/{\w+}/g, "+"),
  );
  return [...new Set([`${mount}*`, ...patterns.map((path) => mount + path)])].sort();
}

import { get } from "../api";
import { mounts } from "../engines/mounts";
import { home } from "../namespaces";
import type { Login } from "../people/own-login";

interface OwnToken {
  display_name: string;
  path: string;
  meta: { username?: string } | null;
}

export interface Own {
  /** What people call themselves. */
  name: string;
  /** Null if this server has no password for them, or has it in another namespace. */
  login: Login | null;
  /** Whether it has one elsewhere, for example in a directory. Not for tokens. */
  isElsewhere: boolean;
}

/** Who is logged in, and how. */
export async function ownLogin(): Promise<Own> {
  const { display_name, path, meta } = await get<OwnToken>("auth/token/lookup-self");
  const [, mount = "", typed = ""] = /^auth\/(.+\/)login\/([^/]+)$/.exec(path) ?? [];
  const isHere =
    mount && !(await home()).prefix && (await mounts("auth", "userpass")).some((each) => each.path === mount);
  const name = meta?.username ?? typed; // which may have capital letters
  return {
    name: meta?.username ?? display_name,
    login: isHere ? { mount, name } : null,
    isElsewhere: !isHere && !path.startsWith("auth/token/"),
  };
}

// Mounts of the KV secrets engine, version 1 or 2.

import { encodePath } from "../api";
import { listMounts, type Mount } from "../engines/mounts";

/** Builds the API paths of a KV mount. `path` ends in a slash. */
export class KvMount {
  constructor(
    readonly path: string,
    readonly versioned: boolean,
    /** How long a deleted secret stays restorable. */
    readonly retentionSeconds = 0,
  ) {}

  /** Return a secret's path as policies see it. `kind` is the KV v2 prefix, such as data; KV v1 ignores it. */
  apiPath(kind: string, name: string): string {
    return this.path + (this.versioned ? `${kind}/` : "") + name;
  }

  encodedApiPath(kind: string, name: string): string {
    return encodePath(this.apiPath(kind, name));
  }

  /** Return the shell command that reads a secret. */
  cliCommand(name: string): string {
    const [mount, secret] = [this.path.slice(0, -1), name].map((argument) =>
      /^[\w./-]+$/.test(argument) ? argument : `'${argument.replaceAll("'", "'\\''")}'`,
    );
    return `caveau kv get -mount=${mount} ${secret}`;
  }
}

/** Return a typed path as the server stores it, without a leading slash or repeated ones. */
export const parseSecretPath = (text: string): string =>
  text
    .trim()
    .split("/")
    .filter((part, index, all) => part || index === all.length - 1)
    .join("/");

const isKvV2 = ({ options }: Pick<Mount, "options">): boolean => options?.version === "2";

export const toKvMount = (mount: Pick<Mount, "path" | "options" | "keep_deleted_for">): KvMount =>
  new KvMount(mount.path, isKvV2(mount), isKvV2(mount) ? mount.keep_deleted_for : 0);

export const listKvMounts = async (): Promise<Mount[]> =>
  (await listMounts("secret")).filter(({ type }) => type === "kv" || type === "generic");

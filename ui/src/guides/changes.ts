// Makes the several API requests of a guide's step either all succeed or leave nothing behind.

import { useRef } from "preact/hooks";
import { ApiError, ApprovalRequiredError, create, type Data, encodePath, get, hasStatus, post, remove } from "../api";
import { listMounts, sysMountPath } from "../engines/mounts";

/** The attributes of a field for a name that is valid for roles, connections and mounts alike. */
export const NAME_FIELD = {
  required: true,
  maxLength: 48,
  pattern: "[a-z0-9]([a-z0-9_\\-]*[a-z0-9])?",
  title: "Use lowercase letters and digits, with - or _ between them.",
} as const;

/** Throw unless nothing exists at the API path. Writing to an existing role or connection would overwrite it. */
export async function requireAbsent(path: string, description: string): Promise<void> {
  try {
    await get(path);
  } catch (error) {
    if (hasStatus(error, 404)) return;
    throw error; // without permission to read the path, it is unknown whether something exists there
  }
  throw new Error(`${description} already exists. Choose another name.`);
}

/** Enable a secrets engine unless a mount of this type already exists at `path`, which has no trailing slash. */
export async function ensureSecretsEngine(path: string, type: string): Promise<void> {
  if ((await listMounts("secret", type)).some((mount) => mount.path === `${path}/`)) return;
  await post(encodePath(sysMountPath("secret", path)), { type });
}

interface Undo {
  description: string;
  run: () => Promise<unknown>;
}

/** Records how to undo each request of a step, and rolls them back if the step fails. */
export class Changes {
  private undos: Undo[] = [];

  /** Send `request`. `undo` must succeed whether or not the request took effect. */
  async make<T>(description: string, request: () => Promise<T>, undo: () => Promise<unknown>): Promise<T> {
    this.undos.push({ description, run: undo });
    try {
      return await request();
    } catch (error) {
      // After a network error or a 5xx response, the request may have taken effect, so its undo stays. A rejected
      // request changed nothing, and its undo could delete an object that someone else has just created.
      const isRejected = error instanceof ApiError && error.status >= 400 && error.status < 500;
      if (isRejected || error instanceof ApprovalRequiredError) this.undos.pop();
      throw error;
    }
  }

  /** Create an object at an API path where nothing exists yet, and return the response data. */
  async create<T = Data>(description: string, path: string, body: Data): Promise<T> {
    // If the response is lost, the undo runs too, and must not delete an object that was there before.
    await requireAbsent(path, description.charAt(0).toUpperCase() + description.slice(1));
    return this.make(
      description,
      () => create<T>(path, body),
      () => remove(path),
    );
  }

  /**
   * Run `step`, and roll back its changes if it throws. If the rollback fails too, the error names what is left, and the
   * next call completes the rollback before it runs its own step.
   */
  async apply<T>(step: () => Promise<T>): Promise<T> {
    try {
      await this.rollBack();
      const result = await step();
      this.undos = [];
      return result;
    } catch (error) {
      await this.rollBack().catch(() => {
        const leftovers = this.undos.map(({ description }) => description).join(", ");
        throw new Error(
          `${(error as Error).message.replace(/\.?$/, ".")} These changes could not be undone: ${leftovers}. ` +
            "Submit the form again, or remove them yourself.",
        );
      });
      throw error;
    }
  }

  private async rollBack(): Promise<void> {
    for (const undo of [...this.undos].reverse()) {
      await undo.run();
      this.undos.pop();
    }
  }
}

/** Return a `Changes` object that lives as long as the component. */
export const useChanges = (): Changes => useRef(new Changes()).current;

import type { JSX } from "preact";
import { ApprovalRequiredError } from "../api";
import { reloadIfOutdated } from "../capabilities";
import { ConfirmButton } from "../components/confirm-button";
import { showToast } from "../components/toast";
import { errorText } from "../error-text";
import { describeRetention } from "../format";
import { verbatim } from "../translation";
import { AffectedProjects } from "./affected-projects";
import type { KvMount } from "./kv";
import {
  CHANGED_MESSAGE,
  deleteAllVersions,
  deleteLatestVersion,
  hasChanged,
  requireSameSecret,
  restoreDeletedSecret,
  type SeenSecret,
  shouldDeleteAllVersions,
} from "./secrets-api";

interface Props {
  kv: KvMount;
  /** The selected secrets, relative to the mount. */
  names: string[];
  /** The secrets as the list showed them when they were selected. Those without metadata are missing. */
  seen: ReadonlyMap<string, SeenSecret | undefined>;
  mayDeleteMetadata: boolean;
  mayRestore: boolean;
  onDone: () => void;
}

/** Renders the button that deletes the secrets selected in a folder. */
export function DeleteSelectedButton({ kv, names, seen, mayDeleteMetadata, mayRestore, onDone }: Props): JSX.Element {
  const allVersions = kv.versioned && shouldDeleteAllVersions(kv, { deleteMetadata: mayDeleteMetadata }, true);
  const count = names.length === 1 ? "1 secret" : `${names.length} secrets`;
  const undo = async (): Promise<void> => {
    for (const name of names) {
      const shown = seen.get(name);
      if (shown) await requireSameSecret(kv, "deleted", name, shown);
      await restoreDeletedSecret(kv, name);
    }
  };
  const deleteSelected = async (): Promise<void> => {
    let deletedCount = 0;
    try {
      for (const name of names) {
        const shown = seen.get(name);
        if (shown && (await hasChanged(kv, name, shown))) throw new Error(CHANGED_MESSAGE);
        await (allVersions ? deleteAllVersions : deleteLatestVersion)(kv, name);
        deletedCount++;
      }
      showToast(`${count} deleted.`, allVersions && mayRestore ? undo : undefined);
    } catch (error) {
      const advice =
        error instanceof ApprovalRequiredError ? " To get a link for that, delete each from its own page." : "";
      showToast(
        `${names.length - deletedCount} of ${count} could not be deleted: ${errorText(error as Error)}${advice}`,
      );
      reloadIfOutdated(error);
    }
    onDone();
  };
  const retentionNote = allVersions
    ? describeRetention(kv.retentionSeconds, mayRestore, names.length > 1 ? "them" : "it")
    : kv.versioned
      ? "You can restore each secret from its page."
      : "This cannot be undone.";
  if (!names.length) return <p class="quiet">Select the secrets that you want to delete.</p>;
  return (
    <div class="buttons">
      <ConfirmButton
        label={`Delete ${count}`}
        question={`Delete ${verbatim(names.map((name) => name.split("/").pop()).join(", "))}? ${retentionNote}`}
        action={deleteSelected}
        details={<AffectedProjects paths={names.map((name) => kv.path + name)} action="delete" />}
      />
    </div>
  );
}

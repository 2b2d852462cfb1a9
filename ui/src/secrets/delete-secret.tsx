import type { JSX } from "preact";
import { post } from "../api";
import { ConfirmButton } from "../components/confirm-button";
import { showToast } from "../components/toast";
import { describeRetention } from "../format";
import { navigate } from "../router";
import { verbatim } from "../translation";
import { AffectedProjects } from "./affected-projects";
import type { KvMount } from "./kv";
import {
  CHANGED_MESSAGE,
  deleteAllVersions,
  deleteLatestVersion,
  hasChanged,
  readSecret,
  requireSameSecret,
  restoreDeletedSecret,
  shouldDeleteAllVersions,
  type StoredSecret,
} from "./secrets-api";

interface Props {
  kv: KvMount;
  name: string;
  secret: StoredSecret;
  /** Called after a change that leaves the secret in the list. */
  onChanged: () => void;
  /** Called after the secret has been removed entirely. */
  onDeleted: () => void;
}

/** Renders the button that deletes the displayed version or the whole secret, as the token's capabilities allow. */
export function DeleteSecretButton({ kv, name, secret, onChanged, onDeleted }: Props): JSX.Element | null {
  const { may, version, latestVersion, data } = secret;
  const title = verbatim(name.split("/").pop() ?? "");
  const isOldVersion = version < latestVersion;
  const allVersions = !isOldVersion && shouldDeleteAllVersions(kv, may, Boolean(data));
  if (!latestVersion || !(allVersions || (data && (may.delete || (may.deleteNewest && !isOldVersion))))) return null;

  /** Wrap a deletion so that it is skipped if someone has changed the secret since the user saw it. */
  const ifUnchanged = (action: () => Promise<void>) => async (): Promise<void> => {
    // The second check is for a user who may not read the metadata.
    const isChanged =
      (await hasChanged(kv, name, secret)) ||
      (kv.versioned &&
        !secret.versions[latestVersion] &&
        (await readSecret(kv, name, 0)).latestVersion !== latestVersion);
    if (!isChanged) return action();
    showToast(CHANGED_MESSAGE);
    onChanged();
  };
  const deleteVersion = async (): Promise<void> => {
    if (may.delete) await post(kv.encodedApiPath("delete", name), { versions: [version] });
    else await deleteLatestVersion(kv, name);
    if (!kv.versioned) {
      showToast(`${title} deleted.`);
      return onDeleted();
    }
    const undo = async (): Promise<void> => {
      await requireSameSecret(kv, "metadata", name, secret);
      await post(kv.encodedApiPath("undelete", name), { versions: [version] });
      onChanged();
    };
    showToast(isOldVersion ? `Version ${version} deleted.` : `${title} deleted.`, may.undelete ? undo : undefined);
    onChanged();
  };
  const deleteAll = async (): Promise<void> => {
    await deleteAllVersions(kv, name);
    const undo = async (): Promise<void> => {
      await requireSameSecret(kv, "deleted", name, secret);
      await restoreDeletedSecret(kv, name);
      navigate("secrets", kv.path + name);
      onChanged();
    };
    showToast(`${title} deleted.`, kv.retentionSeconds && may.restore ? undo : undefined);
    onDeleted();
  };
  const details = isOldVersion ? null : <AffectedProjects paths={[kv.path + name]} action="delete" />;
  if (allVersions) {
    return (
      <ConfirmButton
        label={kv.retentionSeconds ? "Delete" : "Delete permanently"}
        action={ifUnchanged(deleteAll)}
        details={details}
        question={`Delete this secret and all its versions? ${describeRetention(kv.retentionSeconds, may.restore)}`}
      />
    );
  }
  const target = isOldVersion ? `version ${version}` : "this secret";
  return (
    <ConfirmButton
      label={isOldVersion ? `Delete version ${version}` : "Delete"}
      action={ifUnchanged(deleteVersion)}
      details={details}
      question={kv.versioned ? `Delete ${target}? It can be restored.` : "Permanently delete this secret?"}
    />
  );
}

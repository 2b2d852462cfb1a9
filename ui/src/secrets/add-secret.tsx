import { KeyRound, Plus } from "lucide-preact";
import type { JSX } from "preact";
import { fetchAclRules } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { EmptyState } from "../components/empty-state";
import { useQuery } from "../components/use-query";
import { findWritableLocations, isWriteOnly, type KvLocation, listFolder } from "./accessible-paths";
import type { KvMount } from "./kv";
import { NoAccess, NoKvMount } from "./no-mount";
import { SecretNameForm } from "./secret-name";

/** Renders the "New secret" button for the given writable locations, or nothing if there are none. */
export function NewSecretButton({
  locations,
  primary,
}: {
  locations: KvLocation[];
  primary?: boolean;
}): JSX.Element | null {
  return locations.length ? (
    <DialogButton label="New secret" icon={Plus} kind={primary ? "main" : undefined}>
      {(close) => <SecretNameForm locations={locations} submitLabel="Next" onClose={close} />}
    </DialogButton>
  ) : null;
}

interface Props {
  kvs: KvMount[];
  folder?: string;
  /** Style the button as the page's primary action. */
  primary?: boolean;
}

/** Looks up where the token can create secrets in `folder`, and renders the "New secret" button for those locations. */
export function AddSecretButton({ kvs, folder, primary }: Props): JSX.Element | null {
  const locations = useQuery(() => findWritableLocations(kvs, folder), [kvs, folder]).value;
  return locations ? <NewSecretButton locations={locations} primary={primary} /> : null;
}

/** Shown for rules with wildcards, from which the UI cannot derive secret names. */
export const CANNOT_LIST_MESSAGE = "You do not have permission to list secrets here. To open a secret, enter its name.";

/**
 * Renders the empty state for a list of secrets, depending on what the token may list and create. `isCreating` hides
 * the "New secret" button while the editor is open.
 */
export function NoSecrets({
  kvs,
  folder = "",
  isCreating,
}: Omit<Props, "primary"> & { isCreating?: boolean }): JSX.Element | null {
  const access = useQuery(async () => {
    const [rules, ...lists] = await Promise.all([fetchAclRules(), ...kvs.map((kv) => listFolder(kv, folder))]);
    const unlistable = kvs.filter((_, index) => lists[index]?.listError);
    return {
      locations: await findWritableLocations(kvs, folder),
      unlisted: unlistable.filter((kv) => !isWriteOnly(rules, kv)).map((kv) => ({ kv, folder })),
      listDenied: unlistable.length > 0,
    };
  }, [kvs, folder]).value;
  if (!access) return null;
  const { locations, unlisted, listDenied } = access;
  if (!kvs.length) return <NoKvMount />;
  if (unlisted.length) {
    return (
      <>
        <p>{CANNOT_LIST_MESSAGE}</p>
        <SecretNameForm locations={unlisted} submitLabel="Open" />
      </>
    );
  }
  return locations.length ? (
    <EmptyState
      icon={KeyRound}
      title={listDenied ? "You can create secrets, but not read them" : "No secrets yet"}
      text="A secret has a name and any number of values."
    >
      {isCreating ? null : <NewSecretButton locations={locations} primary />}
    </EmptyState>
  ) : (
    <NoAccess />
  );
}

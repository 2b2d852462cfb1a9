import { LockKeyhole } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, listKeys, nullIfDenied } from "../api";
import { EmptyState } from "../components/empty-state";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { listMounts } from "../engines/mounts";
import { confirmDiscarding, routeHref } from "../router";
import { verbatim } from "../translation";
import { TransitKeyCard } from "./key-card";
import { NewKeyButton } from "./new-key";

async function listAllKeys(): Promise<{ mounts: string[]; deniedMounts: string[]; keys: string[] }> {
  const mounts = (await listMounts("secret", "transit")).map((mount) => mount.path);
  const names = await Promise.all(mounts.map((mount) => nullIfDenied(listKeys(`${encodePath(mount)}keys`))));
  return {
    mounts,
    deniedMounts: mounts.filter((_, index) => !names[index]),
    keys: mounts.flatMap((mount, index) => names[index]?.map((name) => mount + name) ?? []),
  };
}

/** Lets the user select a transit key, try its operations and manage it. `path` is the key that is selected first. */
export function TransitPage({ path }: { path: string }): JSX.Element {
  /** The mount and name of a key, which the list may not have yet. */
  const [selectedKey, rememberKey] = useState(path);
  const setSelectedKey = (key: string): void => {
    rememberKey(key);
    // A reload keeps the key. Unlike a navigation, this leaves the focus where it is.
    history.replaceState(history.state, "", key ? routeHref("encryption", key) : routeHref("encryption"));
  };
  /** The list has this key until it is reloaded. */
  const [deletedKey, setDeletedKey] = useState("");
  const query = useQuery(listAllKeys, []);
  const update = (selected: string, deleted = ""): void => {
    setSelectedKey(selected);
    setDeletedKey(deleted);
  };
  // The reload renders the page again, which puts the selection back.
  const select = (key: string): void => (confirmDiscarding() ? setSelectedKey(key) : query.reload());
  return (
    <>
      <PageTitle
        text="Encryption"
        description="Encrypt, decrypt and sign data with transit keys, which stay on the server."
      >
        {query.value?.mounts.map((mount) => (
          <NewKeyButton key={mount} mount={mount} onCreated={(name) => update(mount + name)} />
        ))}
      </PageTitle>
      <QueryResult query={query}>
        {({ keys: listedKeys, deniedMounts }) => {
          const keys = [...new Set([...listedKeys, selectedKey])].filter((key) => key && key !== deletedKey);
          const key = selectedKey || keys[0];
          const mount = key?.replace(/[^/]*$/, "");
          return (
            <>
              {deniedMounts.length ? (
                <p class="quiet">You do not have permission to list the keys in {verbatim(deniedMounts.join(", "))}.</p>
              ) : null}
              {key && mount ? (
                <>
                  <Select
                    label="Key"
                    value={key}
                    onValueChange={select}
                    options={keys.map((option) => [option, verbatim(option)])}
                  />
                  <TransitKeyCard
                    key={key}
                    mount={mount}
                    name={key.slice(mount.length)}
                    onDeleted={() => update("", key)}
                  />
                </>
              ) : deniedMounts.length ? null : (
                <EmptyState icon={LockKeyhole} title="No transit keys are available to you" />
              )}
            </>
          );
        }}
      </QueryResult>
    </>
  );
}

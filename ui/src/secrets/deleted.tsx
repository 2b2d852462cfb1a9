import { Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { get, listKeys, nullIfDenied, nullOnStatus, remove } from "../api";
import { type CapabilityCheck, fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { ConfirmButton } from "../components/confirm-button";
import { EmptyState } from "../components/empty-state";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { requireUnchanged } from "../components/unchanged";
import { useQuery } from "../components/use-query";
import { fetchMountForPath } from "../engines/mounts";
import { formatDateTime } from "../format";
import { navigate, routeHref } from "../router";
import { verbatim } from "../translation";
import { type KvMount, toKvMount } from "./kv";
import { restoreDeletedSecret } from "./secrets-api";

const MAX_FOLDERS = 1000;

interface DeletedSecret {
  restorable_until: string;
  earlier_deletions: number;
}

const earlierSecrets = (count: number): string => `${count} earlier ${count > 1 ? "secrets" : "secret"} with this name`;

/** List the restorable deleted secrets below `root`. `omission` says why the list is incomplete, if it is. */
async function listDeletedSecrets(kv: KvMount, root: string): Promise<{ names: string[]; omission: string }> {
  const names: string[] = [];
  const folders = [root];
  let omission = "";
  for (let count = 0; folders.length && count < MAX_FOLDERS; count++) {
    const folder = folders.shift() ?? "";
    const listing = listKeys(kv.encodedApiPath("deleted", folder));
    const children = await (folder === root ? listing : nullIfDenied(listing));
    if (!children) omission = "Folders that you do not have permission to list are left out.";
    for (const name of children ?? []) (name.endsWith("/") ? folders : names).push(folder + name);
  }
  return { names, omission: folders.length ? `Only the first ${MAX_FOLDERS} folders are included.` : omission };
}

/** Lists deleted secrets, with actions to restore or purge them. `path` is that of a mount or a folder in it. */
export function DeletedSecretsPage({ path }: { path: string }): JSX.Element {
  const query = useQuery(async () => {
    const kv = toKvMount(await fetchMountForPath(path));
    return { kv, ...(await listDeletedSecrets(kv, path.slice(kv.path.length))) };
  }, [path]);
  return (
    <>
      <Breadcrumbs
        links={[
          ["#/secrets", "Secrets"],
          [routeHref("secrets", path), verbatim(path.slice(0, -1))],
        ]}
      />
      <PageTitle text="Deleted secrets" description="Deleted secrets can be restored with all their versions." />
      <QueryResult query={query}>
        {({ kv, names, omission }) => (
          <>
            {omission ? <p class="quiet">{omission}</p> : null}
            {names.length ? (
              <SearchableList items={names} label="Search deleted secrets" textOf={(name) => name}>
                {(shown) => <DeletedList kv={kv} names={shown} />}
              </SearchableList>
            ) : omission ? null : (
              <EmptyState icon={Trash2} title="No deleted secrets" />
            )}
          </>
        )}
      </QueryResult>
    </>
  );
}

function DeletedList({ kv, names }: { kv: KvMount; names: string[] }): JSX.Element {
  const query = useQuery(async () => {
    const checks = await Promise.all(
      ["restore", "data", "deleted"].map((kind) => fetchCapabilities(...names.map((name) => kv.apiPath(kind, name)))),
    );
    const may: CapabilityCheck = (...question) => checks.some((check) => check(...question));
    return may;
  }, [kv, names]);
  const may = query.value ?? query.previous; // An earlier result is still right about the paths that it has.
  return (
    <ul class="list wrapped">
      {names.map((name) => (
        <DeletedRow key={name} kv={kv} name={name} may={may} />
      ))}
    </ul>
  );
}

function DeletedRow(props: { kv: KvMount; name: string; may?: CapabilityCheck }): JSX.Element {
  const { kv, name, may } = props;
  const path = kv.encodedApiPath("deleted", name);
  const details = useQuery(() => nullOnStatus(get<DeletedSecret>(path), 403, 404), [path]).value;
  const earlier = details?.earlier_deletions ?? 0;
  const earlierNote = !details
    ? " and any earlier secrets with this name"
    : earlier
      ? ` and ${earlierSecrets(earlier)}`
      : "";
  const requireShown = async (): Promise<void> => {
    if (details) await requireUnchanged(details, get<DeletedSecret>(path));
  };
  const purge = async (): Promise<void> => {
    await requireShown();
    await remove(path);
  };
  const restore = async (): Promise<void> => {
    await requireShown();
    await restoreDeletedSecret(kv, name);
    navigate("secrets", kv.path + name);
  };
  return (
    <ListItem
      name={name}
      subtitle={
        details &&
        `Can be restored until ${formatDateTime(details.restorable_until)}${earlier ? `. Also kept: ${earlierSecrets(earlier)}` : ""}`
      }
    >
      {may?.(kv.apiPath("restore", name), "update") && may(kv.apiPath("data", name), "create") ? (
        <Form submitLabel="Restore" secondary action={restore} />
      ) : null}
      {may?.(kv.apiPath("deleted", name), "delete") ? (
        <ConfirmButton
          label={`Permanently delete ${verbatim(name)}`}
          icon={Trash2}
          question={`Permanently delete ${verbatim(name)}${earlierNote}? This cannot be undone.`}
          action={purge}
        />
      ) : null}
    </ListItem>
  );
}

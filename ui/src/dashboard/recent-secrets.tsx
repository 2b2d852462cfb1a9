import type { JSX } from "preact";
import { listWithInfo, nullIfDenied } from "../api";
import { Card } from "../components/card";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { formatTimeAgo } from "../format";
import { routeHref } from "../router";
import { NoSecrets } from "../secrets/add-secret";
import type { KvMount } from "../secrets/kv";
import { MAX_SEARCH_RESULTS, searchSecrets } from "../secrets/search-api";
import { verbatim } from "../translation";

const MAX_ITEMS = 6;

interface SecretMetadata {
  updated_time?: string;
  current_version?: number;
}

/** `time` is empty if the token may not see it. */
interface SecretChange {
  path: string;
  time: string;
  version: number;
}

const withoutTimestamp = (path: string): SecretChange => ({ path, time: "", version: 0 });

/** Without the scan capability, which few policies grant, metadata is listed for at most this many folders. */
const MAX_FOLDERS = 20;

/**
 * Fetch when each secret of a mount last changed. `paths` are all its secrets. Empty for KV v1, and null
 * for a very large mount.
 */
async function fetchChanges(kv: KvMount, paths: string[]): Promise<SecretChange[] | null> {
  if (!kv.versioned || !paths.length) return [];
  if (paths.length >= MAX_SEARCH_RESULTS) return null; // A scan would return all of them in one response.
  const listChanges = async (folder: string, query?: string): Promise<SecretChange[] | null> => {
    const response = await nullIfDenied(
      listWithInfo<SecretMetadata>(kv.encodedApiPath("detailed-metadata", folder), query),
    );
    if (!response) return null;
    return Object.entries(response.key_info ?? {}).flatMap(
      ([name, { updated_time: time, current_version: version = 0 }]) =>
        time ? [{ path: kv.path + folder + name, time, version }] : [],
    );
  };
  const scanned = await listChanges("", "scan=true");
  if (scanned) return scanned;
  const folders = new Set(paths.map((path) => path.slice(kv.path.length).replace(/[^/]*$/, "")));
  if (folders.size > MAX_FOLDERS) return null;
  const byFolder = await Promise.all([...folders].map((folder) => listChanges(folder)));
  return byFolder.flatMap((entries) => entries ?? []);
}

interface Props {
  kvs: KvMount[];
  /** Whether the user sees only what an administrator has shared. */
  isShared: boolean;
  hideIfEmpty: boolean;
}

/** Lists the most recently changed secrets. */
export function RecentSecretsCard({ kvs, isShared, hideIfEmpty }: Props): JSX.Element | null {
  const query = useQuery(async () => {
    const secrets = await Promise.all(kvs.map((kv) => searchSecrets({ folder: kv.path })));
    const paths = secrets.map((entries) => entries.map(({ path }) => path));
    const byMount = await Promise.all(kvs.map((kv, index) => fetchChanges(kv, paths[index] ?? [])));
    const changes = byMount.flatMap((entries) => entries ?? []);
    changes.sort((a, b) => b.time.localeCompare(a.time));
    // Many policies deny reading metadata, so the secrets without timestamps follow.
    const dated = new Set(changes.map(({ path }) => path));
    const all = [
      ...changes,
      ...paths
        .flat()
        .filter((path) => !dated.has(path))
        .map(withoutTimestamp),
    ];
    const largeMounts = kvs.filter((_, index) => byMount[index] === null).map((kv) => kv.path);
    return { largeMounts, recent: all.slice(0, MAX_ITEMS), isNew: changes.length > 0, hasMore: all.length > MAX_ITEMS };
  }, [kvs]);
  if (hideIfEmpty && !query.error && !query.value?.recent.length) return null;
  if (isShared && query.value?.recent.length === 0)
    return (
      <div>
        <NoSecrets kvs={kvs} />
      </div>
    );
  return (
    <Card
      title={isShared ? "Shared with you" : query.value?.isNew === false ? "Secrets" : "Recently changed"}
      actions={query.value?.hasMore ? <a href={routeHref("secrets")}>All secrets</a> : null}
    >
      <QueryResult query={query}>
        {({ recent }) =>
          recent.length ? (
            <ul class="list">
              {recent.map(({ path, time, version }) => {
                const name = path.split("/").pop() ?? "";
                const changeNote = time && `, ${version > 1 ? "changed" : "created"} ${formatTimeAgo(time)}`;
                return (
                  <ListItem
                    key={path}
                    name={name}
                    subtitle={verbatim(path.slice(0, -name.length - 1)) + changeNote}
                    href={routeHref("secrets", path)}
                  />
                );
              })}
            </ul>
          ) : (
            <NoSecrets kvs={kvs} />
          )
        }
      </QueryResult>
      {query.value?.largeMounts.length ? (
        <p class="quiet">
          There are too many secrets in {verbatim(query.value.largeMounts.join(", "))} to show its latest changes.
        </p>
      ) : null}
    </Card>
  );
}

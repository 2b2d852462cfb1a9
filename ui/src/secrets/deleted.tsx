import { Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { get, listKeys, post, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { ConfirmButton } from "../components/confirm-button";
import { EmptyState } from "../components/empty-state";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { MAX_ROWS, TruncationNotice } from "../components/truncation-notice";
import { fetchMountForPath } from "../engines/mounts";
import { formatDateTime } from "../format";
import { navigate, routeHref } from "../router";
import { verbatim } from "../translation";
import { type KvMount, toKvMount } from "./kv";

const MAX_FOLDERS = 1000;

interface DeletedSecret {
  restorable_until: string;
  earlier_deletions: number;
}

const earlierSecrets = (count: number): string => `${count} earlier ${count > 1 ? "secrets" : "secret"} with this name`;

/** List the paths of a mount's restorable deleted secrets, visiting at most MAX_FOLDERS folders. */
async function listDeletedSecrets(kv: KvMount): Promise<string[]> {
  const paths: string[] = [];
  const folders = [""];
  for (let count = 0; folders.length && count < MAX_FOLDERS; count++) {
    const folder = folders.shift() ?? "";
    const names = await listKeys(kv.encodedApiPath("deleted", folder));
    for (const name of names) (name.endsWith("/") ? folders : paths).push(folder + name);
  }
  return paths;
}

/** Lists a mount's deleted secrets, with actions to restore or purge them. `path` is the mount path. */
export function DeletedSecretsPage({ path }: { path: string }): JSX.Element {
  const query = useQuery(async () => {
    const kv = toKvMount(await fetchMountForPath(path));
    const names = await listDeletedSecrets(kv);
    const may = await fetchCapabilities(
      kv.apiPath("restore", "new"),
      kv.apiPath("data", "new"),
      kv.apiPath("deleted", "new"),
    );
    const lookups = names.slice(0, MAX_ROWS).map(async (name) => {
      const deleted = await get<DeletedSecret>(kv.encodedApiPath("deleted", name));
      return { name, until: deleted.restorable_until, earlier: deleted.earlier_deletions };
    });
    return {
      kv,
      count: names.length,
      secrets: await Promise.all(lookups),
      mayRestore: may(kv.apiPath("restore", "new"), "update") && may(kv.apiPath("data", "new"), "create"),
      mayPurge: may(kv.apiPath("deleted", "new"), "delete"),
    };
  }, []);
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
        {({ kv, count, secrets, mayRestore, mayPurge }) =>
          secrets.length ? (
            <>
              <TruncationNotice total={count} />
              <ul class="list">
                {secrets.map(({ name, until, earlier }) => (
                  <ListItem
                    key={name}
                    name={name}
                    subtitle={`Can be restored until ${formatDateTime(until)}${earlier ? `. Also kept: ${earlierSecrets(earlier)}` : ""}`}
                  >
                    {mayRestore ? (
                      <Form
                        submitLabel="Restore"
                        secondary
                        action={async () => {
                          await post(kv.encodedApiPath("restore", name));
                          navigate("secrets", kv.path + name);
                        }}
                      />
                    ) : null}
                    {mayPurge ? (
                      <ConfirmButton
                        label={`Permanently delete ${verbatim(name)}`}
                        icon={Trash2}
                        question={`Permanently delete ${verbatim(name)}${earlier ? ` and ${earlierSecrets(earlier)}` : ""}? This cannot be undone.`}
                        action={() => remove(kv.encodedApiPath("deleted", name)).then(query.reload)}
                      />
                    ) : null}
                  </ListItem>
                ))}
              </ul>
            </>
          ) : (
            <EmptyState icon={Trash2} title="No deleted secrets" />
          )
        }
      </QueryResult>
    </>
  );
}

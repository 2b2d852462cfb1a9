import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { nullOnStatus } from "../api";
import { EmptyState } from "../components/empty-state";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { endSessionIfTokenInvalid } from "../denials";
import { fetchMountForPath } from "../engines/mounts";
import { DETAIL_PANE_ID } from "../router";
import { FolderPane } from "./folder";
import { toKvMount } from "./kv";
import { SecretDetail } from "./secret-detail";

/** Renders a folder listing next to the open secret. `path` includes the mount. */
export function SecretBrowser({ path }: { path: string }): JSX.Element {
  const folderPath = path.replace(/[^/]*$/, "") || path;
  const mount = useQuery(async () => {
    const resolved = await nullOnStatus(fetchMountForPath(folderPath), 400, 403, 404);
    if (!resolved) await endSessionIfTokenInvalid();
    if (!resolved) throw new Error("This mount does not exist, or you do not have permission to use it.");
    return toKvMount(resolved);
  }, [folderPath]);
  return (
    <QueryResult query={mount}>
      {(kv) => {
        const name = path.slice(kv.path.length);
        const folder = name.replace(/[^/]*$/, "");
        const hasOpenSecret = name !== folder;
        return (
          <div class={hasOpenSecret ? "split open" : "split"}>
            <div class="pane">
              <FolderPane key={kv.path + folder} kv={kv} folder={folder} current={name} />
            </div>
            <div class="detail" id={hasOpenSecret ? DETAIL_PANE_ID : undefined} tabIndex={-1}>
              {hasOpenSecret ? (
                <SecretDetail key={name} kv={kv} name={name} />
              ) : (
                <EmptyState icon={KeyRound} title="Select a secret" text="Its values will appear here." />
              )}
            </div>
          </div>
        );
      }}
    </QueryResult>
  );
}

import { ChevronRight, FileInput, Vault } from "lucide-preact";
import type { JSX } from "preact";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { routeHref } from "../router";
import { findWritableLocations } from "./accessible-paths";
import { NewSecretButton } from "./add-secret";
import { listKvMounts, toKvMount } from "./kv";
import { NoKvMount } from "./no-mount";
import { SecretSearch } from "./search";

/** Lists the KV mounts, with a search across all of them. */
export function KvMountsPage(): JSX.Element {
  const mounts = useQuery(listKvMounts, []);
  const locations = useQuery(() => findWritableLocations((mounts.value ?? []).map(toKvMount)), [mounts.value]).value;
  return (
    <>
      <PageTitle text="Secrets">
        {locations?.length ? (
          <>
            <a class="button" href={routeHref("import")}>
              <FileInput />
              Import
            </a>
            <NewSecretButton locations={locations} primary />
          </>
        ) : null}
      </PageTitle>
      <QueryResult query={mounts}>
        {(kvMounts) =>
          kvMounts.length ? (
            <SecretSearch>
              <ul class="list">
                {kvMounts.map((mount) => (
                  <ListItem
                    key={mount.path}
                    icon={Vault}
                    name={mount.path.slice(0, -1)}
                    subtitle={mount.description}
                    href={routeHref("secrets", mount.path)}
                  >
                    <ChevronRight />
                  </ListItem>
                ))}
              </ul>
            </SecretSearch>
          ) : (
            <NoKvMount />
          )
        }
      </QueryResult>
    </>
  );
}

import type { JSX } from "preact";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { AddSecretButton } from "../secrets/add-secret";
import { listKvMounts, toKvMount } from "../secrets/kv";
import { SecretSearch } from "../secrets/search";
import { ExpiringCard } from "./expiring";
import { FavouritesCard } from "./favourites";
import { HealthCard } from "./health";
import { MfaPromptCard } from "./mfa-prompt";
import { RecentSecretsCard } from "./recent-secrets";

/** Renders the start page: search, favourites, recent secrets, upcoming expiries and server health. */
export function DashboardPage(): JSX.Element {
  const kvs = useQuery(async () => (await listKvMounts()).map(toKvMount), []);
  const mountsKey = kvs.value?.map(({ path }) => path).join(); // remounts the children when a mount becomes accessible
  return (
    <>
      <PageTitle text="Dashboard">
        {kvs.value ? <AddSecretButton key={mountsKey} kvs={kvs.value} primary /> : null}
      </PageTitle>
      <QueryResult query={kvs}>
        {(kvMounts) => (
          <SecretSearch key={mountsKey} placeholder="Search all secrets">
            <FavouritesCard kvs={kvMounts} />
            <div class="cards tall-first">
              <RecentSecretsCard kvs={kvMounts} />
              <ExpiringCard />
              <MfaPromptCard />
              <HealthCard />
            </div>
          </SecretSearch>
        )}
      </QueryResult>
    </>
  );
}

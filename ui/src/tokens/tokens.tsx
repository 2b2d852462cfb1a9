import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { LeaseBrowser } from "./leases";
import { NewTokenButton } from "./new-token";
import { TokenList } from "./token-list";

const CREATE_PATH = "auth/token/create";
const ACCESSORS_PATH = "auth/token/accessors";
const LEASES_PATH = "sys/leases/lookup/";

export function TokensPage(): JSX.Element {
  const may = useQuery(() => fetchCapabilities(CREATE_PATH, ACCESSORS_PATH, LEASES_PATH), []);
  return (
    <>
      <PageTitle
        text="Tokens and leases"
        description="A token gives a user or an application access to this server for a limited time."
      >
        {may.value?.(CREATE_PATH, "update") ? <NewTokenButton /> : null}
      </PageTitle>
      <QueryResult query={may}>
        {(may) => (
          <>
            {may(ACCESSORS_PATH, "list", "sudo") ? (
              <TokenList />
            ) : (
              <p class="quiet">You do not have permission to list tokens.</p>
            )}
            {may(LEASES_PATH, "list", "sudo") ? (
              <LeaseBrowser />
            ) : (
              <p class="quiet">You do not have permission to list leases.</p>
            )}
          </>
        )}
      </QueryResult>
    </>
  );
}

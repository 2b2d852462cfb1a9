import type { JSX } from "preact";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { ApplicationTiles, listOwnApplications } from "./application-tiles";
import "./dashboard.css";

/** Renders the start page of a login listener, which serves no secrets. */
export function ApplicationsOnlyPage(): JSX.Element {
  const query = useQuery(listOwnApplications, []);
  return (
    <>
      <PageTitle text="Dashboard" />
      <QueryResult query={query}>{(applications) => <ApplicationTiles applications={applications} />}</QueryResult>
      <p class="quiet">Secrets and settings are available only from the server's home network or its VPN.</p>
    </>
  );
}

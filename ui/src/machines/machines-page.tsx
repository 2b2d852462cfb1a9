import { Plus, Server } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { EmptyState } from "../components/empty-state";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { RelativeTime } from "../components/relative-time";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { WarningList } from "../components/warning-list";
import { GUIDES_ROUTE } from "../guides/guide";
import { routeHref } from "../router";
import { verbatim } from "../translation";
import { LastSeen, StatusBadge } from "./deliveries";
import { listMachines, type Machine, machineHref, MACHINES_PATH } from "./machines-api";

function describeAccess({ grants, policies, groups, certificates, incomplete }: Machine): string {
  const items = [
    ...Object.entries(grants).map(([path, level]) => verbatim(path) + (level === "reader" ? "" : ` (${level})`)),
    ...policies.map((name) => `policy ${verbatim(name)}`),
    ...groups.map((name) => `group ${verbatim(name)}`),
    ...Object.keys(certificates).map((name) => `certificate for ${verbatim(name)}`),
  ];
  return (items.join(", ") || "No access") + (incomplete ? " (may be incomplete)" : "");
}

/** Lists all AppRoles with their access and last login. */
export function MachinesPage(): JSX.Element {
  const query = useQuery(listMachines, []);
  const may = useQuery(() => fetchCapabilities(MACHINES_PATH), []).value;
  const addButton = may?.(MACHINES_PATH, "update") ? (
    <a class="button main" href={routeHref(GUIDES_ROUTE, "machine")}>
      <Plus aria-hidden="true" />
      Add machine
    </a>
  ) : null;
  return (
    <>
      <PageTitle text="Machines" description="The hosts whose services get their secrets from Caveau.">
        {query.value?.machines.length ? addButton : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ machines, warnings }) => (
          <>
            <WarningList warnings={warnings} />
            {machines.length ? (
              <SearchableList
                items={machines}
                label="Search machines"
                textOf={(machine) => `${machine.name} ${describeAccess(machine)}`}
              >
                {(matches) => (
                  <ul class="list wrapped" aria-label="Machines">
                    {matches.map((machine) => (
                      <ListItem
                        key={machine.mount + machine.name}
                        icon={Server}
                        name={machine.mount === "approle/" ? machine.name : `${machine.name} (${machine.mount})`}
                        href={machineHref(machine)}
                        subtitle={
                          <>
                            {describeAccess(machine)}
                            <br />
                            Last login:{" "}
                            {machine.last_login ? <RelativeTime time={machine.last_login} /> : "none recorded"}
                            {machine.hosts.map((host) => (
                              <span key={host.name}>
                                <br />
                                {verbatim(host.name)} last seen: <LastSeen host={host} />
                              </span>
                            ))}
                          </>
                        }
                      >
                        {machine.status ? <StatusBadge status={machine.status} /> : null}
                        {machine.hosts.some((host) => host.client_outdated) ? (
                          <Badge kind="soon">outdated client</Badge>
                        ) : null}
                        {machine.disabled ? <Badge kind="bad">disabled</Badge> : null}
                      </ListItem>
                    ))}
                  </ul>
                )}
              </SearchableList>
            ) : (
              <EmptyState
                icon={Server}
                title="No machines yet"
                text="Add the host that runs your services, and choose the secrets that it may read."
              >
                {addButton}
              </EmptyState>
            )}
          </>
        )}
      </QueryResult>
    </>
  );
}

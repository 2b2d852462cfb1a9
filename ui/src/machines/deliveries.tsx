// What `caveau sync` has delivered, by machine and by secret.

import { RefreshCw } from "lucide-preact";
import type { JSX } from "preact";
import { useCallback } from "preact/hooks";
import { nullIfDenied } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { ErrorMessage } from "../components/error-message";
import { RelativeTime } from "../components/relative-time";
import { Table } from "../components/table";
import { usePolling, useQuery } from "../components/use-query";
import { routeHref } from "../router";
import { serverText, verbatim } from "../translation";
import { type Delivery, type Host, listMachines, machineHref, MACHINES_PATH, type Status } from "./machines-api";
import "./machines.css";
import { ProjectAdvice } from "./project-advice";

const POLL_INTERVAL_SECONDS = 5;
const BADGE_KINDS = { current: "good", pending: "soon", behind: "soon", restart: "soon", failing: "bad" } as const;

export function StatusBadge({ status }: { status: Status }): JSX.Element {
  if (status === "unknown") return <Badge>{status}</Badge>;
  return <Badge kind={BADGE_KINDS[status]}>{status}</Badge>;
}

export function LastSeen({ host }: { host: Host }): JSX.Element {
  return host.last_seen ? <RelativeTime time={host.last_seen} /> : <>not since the server started</>;
}

function describeVersion({ version, latest_version: latest, status }: Delivery): string {
  const note = status !== "behind" ? "" : latest ? ` (the latest is ${latest})` : " (the secret is deleted)";
  return (version ? `version ${version}` : "") + note;
}

export function HostCard({ host }: { host: Host }): JSX.Element {
  return (
    <Card title={`Projects on ${verbatim(host.name)}`}>
      <p>
        Last seen: <LastSeen host={host} />
        <br />
        Client version: {host.client_version ? verbatim(host.client_version) : "unknown"}{" "}
        {host.client_outdated ? <Badge kind="soon">outdated</Badge> : null}
      </p>
      <Table
        headers={["Project", "Status", "Secrets"]}
        emptyText="This host has no projects."
        rows={host.projects.map(({ name, status, edited, files_only, secrets, certificates }) => [
          verbatim(name),
          <>
            <StatusBadge status={status} />
            {files_only ? <div>The project has no command, so restart its service after a change.</div> : null}
            {edited ? <div>A file keeps edits that were made on the host.</div> : null}
          </>,
          <>
            {Object.entries(secrets).map(([path, delivery]) => (
              <div key={path}>
                <a href={routeHref("secrets", path)}>{verbatim(path)}</a> {describeVersion(delivery)}
              </div>
            ))}
            {Object.entries(certificates ?? {}).map(([names, { expire_time: time }]) => (
              <div key={names}>
                Certificate for {verbatim(names.replaceAll(",", ", "))}
                {time ? (
                  <>
                    {" "}
                    (expiry: <RelativeTime time={time} />)
                  </>
                ) : null}
              </div>
            ))}
          </>,
        ])}
      />
      {host.projects.some(({ status }) => status === "current") ? (
        <p class="quiet">
          The status <code>current</code> means that the files match the secrets, that any command has succeeded, and
          that the containers which had the earlier files are stopped or have the new ones. <code>caveau sync</code>{" "}
          does not notice if you later start a container with another value, such as a variable from your shell.
        </p>
      ) : null}
      {host.projects
        .filter(({ failure }) => failure)
        .map((project) => (
          <section key={project.name}>
            <h3>{verbatim(project.name)}</h3>
            <ProjectAdvice host={host} project={project} />
          </section>
        ))}
    </Card>
  );
}

/** Lists the projects that use a secret, if there are any. The list reloads until every project is current. */
export function SecretDeliveries({ path }: { path: string }): JSX.Element | null {
  const query = useQuery(async () => {
    const may = await fetchCapabilities(MACHINES_PATH);
    return may(MACHINES_PATH, "read") ? ((await nullIfDenied(listMachines({ secret: path })))?.machines ?? []) : [];
  }, [path]);
  const rows = (query.value ?? []).flatMap((machine) =>
    machine.hosts.flatMap((host) =>
      host.projects.flatMap(({ name, status, failure, secrets: { [path]: delivery } }) =>
        delivery ? [{ machine, host, name, status, failure, delivery }] : [],
      ),
    ),
  );
  const isSettled = !query.error && rows.every(({ failure, delivery }) => !failure && delivery.status === "current");
  const { reload } = query;
  const poll = useCallback(() => isSettled || reload(), [isSettled, reload]);
  usePolling(poll, POLL_INTERVAL_SECONDS);
  return rows.length || query.error ? (
    <section class="card used-by">
      <h2>Used by</h2>
      <div>
        <ErrorMessage error={query.error} />
        <ul>
          {rows.map(({ machine, host, name, status, failure, delivery }) => (
            <li key={[machine.mount, machine.name, host.name, name].join()}>
              {verbatim(machine.hosts.length > 1 ? `${host.name}:${name}` : name)} on{" "}
              <a href={machineHref(machine)}>{verbatim(machine.name)}</a>{" "}
              <StatusBadge status={failure ? status : delivery.status} />{" "}
              <small class="quiet">
                {serverText(failure) || describeVersion(delivery)} · Last seen: <LastSeen host={host} />
              </small>
            </li>
          ))}
        </ul>
      </div>
      <Button label="Refresh" icon={RefreshCw} iconOnly kind="bare" onClick={query.reload} />
    </section>
  ) : null;
}

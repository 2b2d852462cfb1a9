import { Archive, Bell, Boxes, FileCheck, ScrollText, Server } from "lucide-preact";
import type { JSX } from "preact";
import { get, listKeys } from "../api";
import { isServing, type Member } from "../cluster/members";
import { nullIfUnavailable, readIfAllowed } from "../cluster/server-state";
import { Badge } from "../components/badge";
import { Card } from "../components/card";
import { ListItem, type ListItemProps } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { formatDateTime, formatTimeAgo, pluralize, secondsUntil } from "../format";
import { MACHINES_ROUTE } from "../machines/machines-api";
import { routeHref } from "../router";
import { verbatim } from "../translation";
import type { Problem } from "./problems";
import type { HeldProjects } from "./projects";
import type { SealStatus } from "./seal-status";

const DAY_SECONDS = 86_400;
const AUTO_SNAPSHOT_PATH = "sys/storage/raft/snapshot-auto";

interface HealthCheck extends ListItemProps {
  state: string;
  kind: "good" | "soon" | "bad";
}

interface AutopilotState {
  healthy: boolean;
  servers?: Record<string, Member>;
}

/** Report the server's version and, for a cluster, how many nodes are healthy. */
async function checkServer(): Promise<HealthCheck> {
  const status = await get<SealStatus>("sys/seal-status");
  const nodes =
    status.storage_type === "raft" ? await readIfAllowed<AutopilotState>("sys/storage/raft/autopilot/state") : null;
  const servers = Object.values(nodes?.servers ?? {});
  const healthyCount = servers.filter(isServing).length;
  const allHealthy = healthyCount === servers.length && !status.problem_count;
  return {
    icon: Server,
    name: `Caveau ${status.caveau_version ?? ""}`,
    subtitle: servers.length > 1 ? `${healthyCount} of ${servers.length} nodes are healthy` : "Unsealed and responding",
    href: nodes ? routeHref("cluster") : undefined,
    state: allHealthy ? "healthy" : "degraded",
    kind: allHealthy ? "good" : "bad",
  };
}

/** Report on automated snapshots. Null if the token may not list them or the storage backend has none. */
async function checkSnapshots(): Promise<HealthCheck | null> {
  const names = await nullIfUnavailable(listKeys(`${AUTO_SNAPSHOT_PATH}/config`));
  if (!names) return null;
  const check = { icon: Archive, name: "Snapshots", href: routeHref("snapshots") };
  if (!names.length) return { ...check, subtitle: "No automatic snapshots are scheduled", state: "off", kind: "soon" };
  const statuses = await Promise.all(
    names.map((name) =>
      get<{ last_good_snapshot: string; last_snapshot_error: string }>(
        `${AUTO_SNAPSHOT_PATH}/status/${encodeURIComponent(name)}`,
      ),
    ),
  );
  const latest =
    statuses
      .map((status) => status.last_good_snapshot)
      .sort()
      .at(-1) ?? "";
  const ageSeconds = -secondsUntil(latest);
  const failed = statuses.some((status) => status.last_snapshot_error);
  return {
    ...check,
    subtitle:
      ageSeconds < 3650 * DAY_SECONDS ? `Last snapshot taken ${formatTimeAgo(latest)}` : "No snapshots taken yet",
    state: failed ? "failed" : "on",
    kind: failed ? "bad" : "good",
  };
}

/** Report whether an audit device is enabled. Null if the token may not read that. */
async function checkAudit(): Promise<HealthCheck | null> {
  const devices = await readIfAllowed<Record<string, unknown>>("sys/audit");
  if (!devices) return null;
  const enabled = Object.keys(devices).length > 0;
  return {
    icon: ScrollText,
    name: "Audit log",
    href: routeHref("audit"),
    subtitle: enabled ? "All requests are logged" : "Access to secrets is not logged",
    state: enabled ? "on" : "off",
    kind: enabled ? "good" : "soon",
  };
}

const NOTIFICATION_FAILURES: Record<string, string> = {
  notification: "The last attempt to send failed",
  notification_url: "A URL is unusable",
  heartbeat: "The last heartbeat failed",
};

/** Report whether the server sends notifications. Null if the token may not read its problems. */
async function checkNotifications(problems: Problem[]): Promise<HealthCheck | null> {
  const status = await readIfAllowed<{ notifications: boolean; heartbeat: boolean }>("sys/problems");
  if (!status) return null;
  const check = { icon: Bell, name: "Notifications" };
  const failure = problems.map(({ kind }) => NOTIFICATION_FAILURES[kind]).find(Boolean);
  if (failure) return { ...check, subtitle: failure, state: "failing", kind: "bad" };
  if (status.notifications) {
    const subtitle = `You are told about problems${status.heartbeat ? ", and a heartbeat is sent" : ""}`;
    return { ...check, subtitle, state: "on", kind: "good" };
  }
  const subtitle = (
    <>
      {status.heartbeat ? "Only a heartbeat is sent. " : ""}To be told about problems, run{" "}
      <code>caveau setup -notify -heartbeat</code> on the server. In a container, set <code>CAVEAU_NOTIFY_URLS</code>.
    </>
  );
  return { ...check, subtitle, state: "off", kind: "soon" };
}

/** The status of a directory of declarative configuration. */
interface AppliedDirectory {
  path: string;
  state: "waiting" | "same" | "different" | "failing";
  changes: { name: string }[];
  deletions: Deletion[];
  problems: string[];
}

/** A resource that is no longer declared: when it will be deleted, or why it must be deleted manually. */
interface Deletion {
  name: string;
  deleted_after: string;
  reason: string;
}

const MAX_NAMES = 10;

/** Name a directory's undeclared resources or, if there are none, the resources that differ from its files. */
function describeDrift({ changes, deletions }: AppliedDirectory): string {
  const labels = deletions.length
    ? deletions.map(
        (resource) =>
          `${resource.name} ${resource.reason ? `(${resource.reason})` : `until ${formatDateTime(resource.deleted_after)}`}`,
      )
    : changes.map((resource) => resource.name);
  const names = labels.slice(0, MAX_NAMES).join(", ") + (labels.length > MAX_NAMES ? ", ..." : "");
  return deletions.length
    ? `Not in the configuration files, kept for now: ${verbatim(names)}`
    : `Differs from the configuration files: ${verbatim(names)}`;
}

const BADGE_BY_STATE = { waiting: "soon", same: "good", different: "soon", failing: "bad" } as const;

/** Report for each directory of declarative configuration whether the server matches it. */
async function checkDeclarativeConfig(): Promise<HealthCheck[]> {
  const status = await readIfAllowed<{ folders: AppliedDirectory[] }>("sys/applied/status");
  return (status?.folders ?? []).map((directory) => ({
    icon: FileCheck,
    name: directory.path,
    isTranslatable: false,
    subtitle: {
      waiting: "The configuration files have not been read yet",
      same: "The server matches the configuration files",
      different: describeDrift(directory),
      failing: verbatim(directory.problems.join("; ")),
    }[directory.state],
    state: directory.state,
    kind: BADGE_BY_STATE[directory.state],
  }));
}

/** Keep the card from showing only good news while a project is out of date. */
function checkProjects(projects: HeldProjects): HealthCheck[] {
  if (projects instanceof Error || !projects.length) return [];
  const subtitle = `${pluralize(projects.length, "project needs", "projects need")} attention`;
  return [{ icon: Boxes, name: "Machines", href: routeHref(MACHINES_ROUTE), subtitle, state: "waiting", kind: "soon" }];
}

const CHECKS = [checkServer, checkSnapshots, checkNotifications, checkAudit, checkDeclarativeConfig];

/** Shows the result of each check, as far as the token can read it. */
export function HealthCard({ problems, projects }: { problems: Problem[]; projects: HeldProjects }): JSX.Element {
  const query = useQuery(
    async () => (await Promise.all(CHECKS.map((check) => check(problems)))).flat().filter((check) => check !== null),
    [problems],
  );
  return (
    <Card title="Server health">
      <QueryResult query={query}>
        {(checks) => (
          <ul class="list health">
            {[...checkProjects(projects), ...checks].map(({ state, kind, ...check }) => (
              <ListItem key={check.name} isTranslatable {...check}>
                <Badge kind={kind}>{state}</Badge>
              </ListItem>
            ))}
          </ul>
        )}
      </QueryResult>
    </Card>
  );
}

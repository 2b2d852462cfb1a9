// The server's routes for machines, which the CLI uses too. Every AppRole is a machine.

import {
  ALL_WARNINGS,
  apiRequest,
  type ApiResponse,
  encodePath,
  get,
  hasStatus,
  nullOnStatus,
  post,
  save,
} from "../api";
import type { GrantsByPath } from "../identity/grants-api";
import { type Entity, isAppRoleEntity } from "../identity/model";
import type { OffboardReport } from "../identity/offboard";
import { fetchPublicOrigin } from "../origin";
import { routeHref } from "../router";

export const MACHINES_PATH = "identity/machine";
export const MACHINES_ROUTE = "machines";

export interface MachineName {
  name: string;
  /** The path of the auth method, such as approle/. */
  mount: string;
}

export type Status = "current" | "unknown" | "pending" | "behind" | "restart" | "failing";

export interface Delivery {
  status: Status;
  version: number | null;
  latest_version: number | null;
}

export interface Project {
  name: string;
  status: Status;
  failure: string;
  edited?: boolean;
  files_only?: boolean;
  secrets: Record<string, Delivery>;
  /** By the names of each, with commas between them. */
  certificates?: Record<string, { status: Status; expire_time: string | null }>;
  /** Only a failure has these fields. `remedy` says what `command` does on the host. */
  cause?: string;
  services?: string[];
  remedy?: string;
  command?: string;
}

/** The report of `caveau sync` from one user on one host. */
export interface Host {
  name: string;
  last_seen: string | null;
  /** Empty for a client up to 0.11.0. */
  client_version: string;
  client_outdated: boolean;
  projects: Project[];
}

export interface Machine extends MachineName {
  /** Empty if another tool has created the role, and it has not logged in yet. */
  entity_id: string;
  disabled: boolean;
  grants: GrantsByPath;
  /** The DNS names for its certificates, each with its PKI mount, which is empty if that is disabled. */
  certificates: Record<string, string>;
  groups: string[];
  policies: string[];
  /** Whether the user may not see all of its access. */
  incomplete: boolean;
  last_login: string | null;
  /** NAMESPACE/NAME in Kubernetes, or empty for a host. */
  service_account: string;
  hosts: Host[];
  notify: boolean;
  /** Empty if no host has reported. */
  status: Status | "";
}

export interface JoinCode extends MachineName {
  address: string;
  expire_time: string;
  join_code: string;
  wrapping_token: string;
}

export const machinePath = (name: string): string => `${MACHINES_PATH}/${encodePath(name)}`;

export const machineHref = ({ mount, name }: MachineName): string => routeHref(MACHINES_ROUTE, mount + name);

/** `filter` keeps the machines that have reported a secret, or a failure. */
export async function listMachines(
  filter: { secret?: string; needs_attention?: "true" } = {},
): Promise<{ machines: Machine[]; warnings: string[] }> {
  const query = String(new URLSearchParams(filter));
  const { data, warnings } = await apiRequest<{ machines: Machine[] }>("GET", MACHINES_PATH + (query && `?${query}`));
  return { machines: data.machines, warnings };
}

/** Return the visible machines by entity ID, for those of `entities` that log in only with an AppRole. */
export async function machinesOf(entities: Entity[]): Promise<Map<string, Machine>> {
  const ids = new Set(entities.filter(isAppRoleEntity).map(({ id }) => id));
  const machines = ids.size ? ((await nullOnStatus(listMachines(), 403, 404))?.machines ?? []) : [];
  return new Map(machines.filter(({ entity_id: id }) => ids.has(id)).map((machine) => [machine.entity_id, machine]));
}

export const certificateNamePath = (name: string): string => `identity/certificate-name/${encodePath(name)}`;

export const fetchMachine = ({ mount, name }: MachineName): Promise<Machine> =>
  get<Machine>(`${machinePath(name)}?${new URLSearchParams({ mount })}`);

export const setNotifications = ({ mount, name }: MachineName, notify: boolean): Promise<unknown> =>
  post(`${machinePath(name)}/tune`, { mount, notify });

/** Create a machine in one transaction, unless the name is taken. The AppRole auth method is enabled if necessary. */
export async function addMachine(
  name: string,
  access: { grants: GrantsByPath } | { policies: string[] },
): Promise<JoinCode> {
  const body = { name, ...access, address: await fetchPublicOrigin() };
  return post<JoinCode>(MACHINES_PATH, body).catch(async (error: unknown) => {
    if (!hasStatus(error, 404)) throw error;
    await post("sys/auth/approle", { type: "approle" });
    return post<JoinCode>(MACHINES_PATH, body);
  });
}

export const addServiceAccount = (name: string, account: string, grants: GrantsByPath): Promise<MachineName> =>
  post<MachineName>(MACHINES_PATH, { name, mount: "kubernetes", service_account: account, grants });

/** The caller shows the warnings. */
export const fetchManifests = (
  { mount, name }: MachineName,
  address: string,
  ca: string,
): Promise<ApiResponse<{ manifests: string }>> =>
  save(`${machinePath(name)}/manifests`, { mount, address, ca_cert: ca, unique_names: true }, ALL_WARNINGS);

export type NewCodeResponse = ApiResponse<JoinCode & Partial<OffboardReport>>;

/** The caller shows the warnings. */
export const createJoinCode = async ({ mount, name }: MachineName, revoke: boolean): Promise<NewCodeResponse> =>
  save(`${machinePath(name)}/join-code`, { mount, revoke, address: await fetchPublicOrigin() }, ALL_WARNINGS);

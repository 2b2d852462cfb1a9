import type { JSX } from "preact";
import { get, nullOnStatus } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { useQuery } from "../components/use-query";
import type { Entity } from "./model";

const WHO_CAN_PATH = "sys/internal/acl/who-can";
// A user who may write policies can give themselves every other permission, whatever their policies are called.
const ADMINISTRATOR_QUERY = new URLSearchParams({ path: "sys/policies/acl/admin", operation: "update" });

interface Holder {
  /** Either `entity`, or the folder of an auth method's users or roles. */
  kind: string;
  name: string;
}

async function fetchAdministrators(): Promise<Holder[]> {
  if (!(await fetchCapabilities(WHO_CAN_PATH))(WHO_CAN_PATH, "read", "sudo")) return [];
  return (
    (await nullOnStatus(get<{ holders: Holder[] }>(`${WHO_CAN_PATH}?${ADMINISTRATOR_QUERY}`), 403, 404))?.holders ?? []
  );
}

/**
 * Return a function that checks whether an entity is an administrator through its policies, its groups or one of its
 * accounts. It returns false while loading, and if the token may not find out.
 */
export function useAdministratorCheck(): (entity: Entity) => boolean {
  const holders = useQuery(fetchAdministrators, []).value ?? [];
  const has = (kind: string, name: string): boolean =>
    holders.some((holder) => holder.kind === kind && holder.name.toLowerCase() === name.toLowerCase());
  return ({ name, aliases }) =>
    has("entity", name) || (aliases ?? []).some((alias) => has(`${alias.mount_path}users`, alias.name));
}

export const AdministratorBadge = (): JSX.Element => <Badge>administrator</Badge>;

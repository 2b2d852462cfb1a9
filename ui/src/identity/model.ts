// Entities, aliases and groups as the identity API returns them.

export interface Alias {
  id: string;
  name: string;
  /** Begins with auth/. */
  mount_path: string;
  mount_type: string;
  mount_accessor: string;
}

export interface Entity {
  id: string;
  name: string;
  policies: string[] | null;
  disabled: boolean;
  metadata?: Record<string, string> | null;
  /** Only in list responses. */
  full_name?: string;
  aliases: Alias[] | null;
  /** Includes the groups that contain those in `direct_group_ids`. */
  group_ids: string[] | null;
  direct_group_ids: string[] | null;
}

export interface Group {
  id: string;
  name: string;
  type: string;
  policies: string[] | null;
  member_entity_ids: string[] | null;
  parent_group_ids?: string[] | null;
  /** Only in list responses. */
  num_member_entities?: number;
}

/** The attributes of a field for the name of an entity, a group or an alias. */
export const IDENTITY_NAME_FIELD = { required: true, pattern: ".*\\S.*", title: "Enter a name." } as const;

/** Check whether an entity has a server-generated name, as those created by a login do. */
export const isGeneratedEntityName = (name: string): boolean => /^entity_[0-9a-f]{8}$/.test(name);

/** Return an entity's name or, if that is generated, the name of its first alias. */
export const entityDisplayName = ({ name, aliases }: Pick<Entity, "name" | "aliases">): string =>
  isGeneratedEntityName(name) ? (aliases?.[0]?.name ?? name) : name;

/** Format an alias as "NAME at MOUNT". */
export const describeAlias = (alias: Alias): string => `${alias.name} at ${alias.mount_path.replace(/^auth\//, "")}`;

/** Describe a login for readers who do not know auth methods. The usual password login needs no mount name. */
export const describeLogin = (alias: Alias): string =>
  alias.mount_path === "auth/userpass/" ? alias.name : describeAlias(alias);

/**
 * Name an entity in a list from which access is given. A user may choose their own name at another system, so that name
 * is shown with its auth method, and cannot pass for a user whom an administrator has named.
 */
export function entityChoiceName(entity: Pick<Entity, "name" | "aliases">): string {
  const alias = isGeneratedEntityName(entity.name) ? entity.aliases?.[0] : undefined;
  if (alias?.mount_path && alias.mount_type !== "userpass") return describeAlias(alias);
  return entityDisplayName(entity) + (isMachine(entity) ? " (machine)" : "");
}

const MACHINE_METHODS = ["approle", "aws", "azure", "gcp", "jwt", "kubernetes"];

/** Check whether an entity logs in only through auth methods for machines and CI jobs. */
export const isMachine = ({ aliases }: Pick<Entity, "aliases">): boolean =>
  Boolean(aliases?.length && aliases.every((alias) => MACHINE_METHODS.includes(alias.mount_type)));

/** Check whether an entity logs in only with AppRoles. Unlike one that logs in with a JWT, it cannot be a person. */
export const isAppRoleEntity = ({ aliases }: Pick<Entity, "aliases">): boolean =>
  Boolean(aliases?.length && aliases.every((alias) => alias.mount_type === "approle"));

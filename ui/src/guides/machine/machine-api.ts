// Creates the role, entity and grants of a machine or CI job.
//
// The role has no policy. Its logins map to an entity, and the entity has grants, whose paths the server treats as
// literal text.

import { create, type Data, get, hasStatus, listKeys, post, remove } from "../../api";
import { listMounts } from "../../engines/mounts";
import { errorText } from "../../error-text";
import type { GrantsByPath } from "../../identity/grants-api";
import { addMachine, machinePath } from "../../machines/machines-api";
import { type Changes, requireAbsent } from "../changes";

export interface AppRoleCredentials {
  roleId: string;
  secretId: string;
}

export type CiPlatform = "github" | "gitlab";

/** The JWTs that may log in as a CI job. */
export interface CiBinding {
  platform: CiPlatform;
  issuer: string;
  /** The CA of the issuer's TLS certificate, in PEM. Empty for the system's CAs. */
  issuerCa: string;
  repository: string;
  /** Empty for all branches and tags. */
  branch: string;
  audience: string;
}

/**
 * Return the path of a CI job's JWT auth method, which is also the name of its entity.
 *
 * Each job has its own mount, because a mount maps all logins from one repository to the same entity. Two jobs of a
 * repository on different branches, such as for staging and production, would otherwise share their grants.
 */
export const ciMount = (name: string): string => `ci-${name}`;

/** Create an entity with grants, and make it the entity of the logins with this alias name at an auth mount. */
async function createEntity(
  changes: Changes,
  name: string,
  grants: GrantsByPath,
  mount: string,
  alias: string,
): Promise<void> {
  const path = `identity/entity/name/${name}`;
  await changes.create(`the entity ${name}`, path, {});
  const [{ id }, { accessor }] = await Promise.all([
    get<{ id: string }>(path),
    get<{ accessor: string }>(`sys/auth/${mount}`),
  ]);
  // Deleting the entity also deletes its grants and its alias.
  await post(`sys/grants/entity/id/${id}`, { grants });
  await create("identity/entity-alias", { name: alias, canonical_id: id, mount_accessor: accessor });
}

/** Create a machine with a policy, and redeem its join code for the credentials that an agent needs. */
export async function createAppRole(changes: Changes, name: string, policy: string): Promise<AppRoleCredentials> {
  await requireAbsent(machinePath(name), `The machine ${name}`); // or a rollback could remove that one
  const { wrapping_token: token } = await changes.make(
    `the machine ${name}`,
    () => addMachine(name, { policies: [policy] }),
    () =>
      post(`${machinePath(name)}/remove`).catch((error: unknown) => {
        if (!hasStatus(error, 404)) throw error;
      }),
  );
  const credential = await post<{ role_id: string; secret_id: string }>("sys/wrapping/unwrap", { token });
  return { roleId: credential.role_id, secretId: credential.secret_id };
}

/** Return the settings of a JWT role that accepts only the tokens that `binding` describes. */
function jwtRole({ platform, repository, branch, audience }: CiBinding): Data {
  const repositoryClaim = platform === "github" ? "repository" : "project_path";
  // GitLab's ref is the same for a branch and a tag with the same name.
  const branchClaims = platform === "github" ? { ref: `refs/heads/${branch}` } : { ref: branch, ref_type: "branch" };
  return {
    role_type: "jwt",
    user_claim: repositoryClaim,
    bound_audiences: [audience],
    bound_claims_type: "string",
    bound_claims: { [repositoryClaim]: repository, ...(branch ? branchClaims : {}) },
    token_ttl: "10m",
    token_max_ttl: "1h",
  };
}

/** Throw if a role at one of the JWT auth methods accepts the same jobs as `binding`. */
async function requireOwnJobs(mounts: string[], binding: CiBinding): Promise<void> {
  // The audience does not tell two jobs apart, because a workflow can request any.
  const claims = (role: Data): string => JSON.stringify(Object.entries(role.bound_claims ?? {}).sort());
  const issuerOf = (url = ""): string => url.replace(/\/+$/, "");
  for (const mount of mounts) {
    for (const name of await listKeys(`auth/${mount}role`)) {
      if (claims(await get<Data>(`auth/${mount}role/${name}`)) !== claims(jwtRole(binding))) continue;
      const config = await get<{ oidc_discovery_url?: string }>(`auth/${mount}config`);
      if (issuerOf(config.oidc_discovery_url) !== issuerOf(binding.issuer)) continue;
      throw new Error(
        `The job ${name} already has this repository and branch, so each job could read the other's secrets. ` +
          `Choose another branch, or give ${mount.slice(0, -1)} more access on the Users page.`,
      );
    }
  }
}

/** Create a JWT auth method with one role, whose logins have the grants. */
export async function createCiRole(
  changes: Changes,
  name: string,
  grants: GrantsByPath,
  binding: CiBinding,
): Promise<void> {
  const mount = ciMount(name);
  const mounts = await listMounts("auth");
  if (mounts.some(({ path }) => path === `${mount}/`)) {
    throw new Error(`The auth method ${mount} already exists. Choose another name.`);
  }
  await requireAbsent(`identity/entity/name/${mount}`, `The entity ${mount}`);
  const otherJobs = mounts.filter(({ type, path }) => type === "jwt" && path.startsWith(ciMount("")));
  await requireOwnJobs(
    otherJobs.map(({ path }) => path),
    binding,
  );
  await changes.make(
    `the auth method ${mount}`,
    () => post(`sys/auth/${mount}`, { type: "jwt", description: `CI jobs of ${binding.repository}` }),
    () => remove(`sys/auth/${mount}`),
  );
  const config = {
    oidc_discovery_url: binding.issuer,
    ...(binding.issuerCa ? { oidc_discovery_ca_pem: binding.issuerCa } : {}),
  };
  await post(`auth/${mount}/config`, config).catch((error: Error) => {
    if (!hasStatus(error, 400)) throw error;
    throw new Error(`${errorText(error)}\nCheck the issuer and its certificate authority under More settings.`);
  });
  await createEntity(changes, mount, grants, mount, binding.repository);
  // The role comes last, because a login before the alias exists would create another entity for the repository.
  await post(`auth/${mount}/role/${name}`, jwtRole(binding));
}

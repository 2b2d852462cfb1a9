import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Status, statusOf } from "../account/two-factor";
import { get, isStatus, post } from "../api";
import { permissions } from "../may";
import { Badge } from "../parts/badge";
import { Card } from "../parts/card";
import { Check } from "../parts/check";
import { useLoaded } from "../parts/loaded";
import { Problem } from "../parts/problem";

const REQUIRE = "identity/mfa/require";
const ENFORCEMENT = "identity/mfa/login-enforcement/two-factor-required";
/** The auth methods with which people log in. Machines cannot enter a code. */
const PERSONAL = ["github", "jwt", "kerberos", "ldap", "oidc", "okta", "radius", "userpass"];

export function TwoFactorBadge({ status }: { status?: Status | null }): JSX.Element | null {
  if (!status) return null;
  if (status.enabled) return <Badge kind="good">2FA on</Badge>;
  return status.required ? <Badge kind="soon">2FA not set up</Badge> : <Badge>2FA off</Badge>;
}

/** The badge for an entity. It is loaded again when ``entity`` is. */
export function EntityTwoFactor({ entity }: { entity: { id: string } }): JSX.Element | null {
  return <TwoFactorBadge status={useLoaded(() => statusOf(entity.id), [entity]).value} />;
}

async function requirements(): Promise<{ path: string; accessor: string; required: boolean }[]> {
  const may = await permissions(REQUIRE, ENFORCEMENT);
  if (!may(REQUIRE, "update") || !may(ENFORCEMENT, "read", "update")) return [];
  const [mounts, enforcement] = await Promise.all([
    get<Record<string, { type: string; accessor: string }>>("sys/auth"),
    get<{ auth_method_accessors: string[] }>(ENFORCEMENT).catch((error) => {
      if (isStatus(error, 404)) return null;
      throw error;
    }),
  ]);
  const required = enforcement?.auth_method_accessors ?? [];
  return Object.entries(mounts)
    .map(([path, { type, accessor }]) => ({ path, type, accessor, required: required.includes(accessor) }))
    .filter((each) => each.required || PERSONAL.includes(each.type));
}

/** Lets an administrator require two-factor authentication for an auth method. */
export function RequireTwoFactor({ changed }: { changed: () => void }): JSX.Element | null {
  const { value: mounts, reload } = useLoaded(requirements, []);
  const [error, setError] = useState<Error | null>(null);
  if (!mounts?.length) return null;
  const change = async (accessor: string, required: boolean): Promise<void> => {
    setError(null);
    await post(REQUIRE, { mount_accessor: accessor, required }).catch(setError);
    reload();
    changed();
  };
  return (
    <Card title="Two-factor authentication">
      <p>
        By default, users decide for themselves, and OIDC logins leave the second factor to the provider. If you require
        it, users without an authenticator set one up at their next login, and scripts can no longer log in there.
      </p>
      {mounts.map(({ path, accessor, required }) => (
        <Check
          key={accessor}
          label={`Require it for ${path}`}
          checked={required}
          onChange={(checked) => void change(accessor, checked)}
        />
      ))}
      <Problem error={error} />
    </Card>
  );
}

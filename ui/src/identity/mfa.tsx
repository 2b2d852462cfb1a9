import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { fetchMfaStatus, type MfaStatus } from "../account/mfa-api";
import { get, nullIfMissing, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { ErrorMessage } from "../components/error-message";
import { useQuery } from "../components/use-query";

const REQUIRE_MFA_PATH = "identity/mfa/require";
const ENFORCEMENT_PATH = "identity/mfa/login-enforcement/two-factor-required";
/** The auth methods with which people log in. Machines cannot enter a code. */
const INTERACTIVE_AUTH_TYPES = ["github", "jwt", "kerberos", "ldap", "oidc", "okta", "radius", "userpass"];

export function MfaBadge({ status }: { status?: MfaStatus | null }): JSX.Element | null {
  if (!status) return null;
  if (status.enabled) return <Badge kind="good">2FA on</Badge>;
  if (status.passkey_only) return <Badge kind="good">Passkey only</Badge>;
  return status.required ? <Badge kind="soon">2FA not set up</Badge> : <Badge>2FA off</Badge>;
}

export function EntityMfaBadge({ entityId }: { entityId: string }): JSX.Element {
  return <MfaBadge status={useQuery(() => fetchMfaStatus(entityId), [entityId]).value} />;
}

/** List the auth mounts for which MFA is or can be required. Empty if the token may not change that. */
async function fetchMfaRequirements(): Promise<{ path: string; accessor: string; required: boolean }[]> {
  const may = await fetchCapabilities(REQUIRE_MFA_PATH, ENFORCEMENT_PATH);
  if (!may(REQUIRE_MFA_PATH, "update") || !may(ENFORCEMENT_PATH, "read", "update")) return [];
  const [mounts, enforcement] = await Promise.all([
    get<Record<string, { type: string; accessor: string }>>("sys/auth"),
    nullIfMissing(get<{ auth_method_accessors: string[] }>(ENFORCEMENT_PATH)),
  ]);
  const required = enforcement?.auth_method_accessors ?? [];
  return Object.entries(mounts)
    .map(([path, { type, accessor }]) => ({ path, type, accessor, required: required.includes(accessor) }))
    .filter((mount) => mount.required || INTERACTIVE_AUTH_TYPES.includes(mount.type));
}

/** Lets an administrator require two-factor authentication for an auth method. */
export function RequireMfaCard(): JSX.Element | null {
  const { value: mounts } = useQuery(fetchMfaRequirements, []);
  const [error, setError] = useState<Error | null>(null);
  if (!mounts?.length) return null;
  const setRequired = async (accessor: string, required: boolean): Promise<void> => {
    setError(null);
    await post(REQUIRE_MFA_PATH, { mount_accessor: accessor, required }).catch(setError);
  };
  return (
    <Card title="Two-factor authentication">
      <p>
        By default, 2FA is optional, and OIDC logins rely on the identity provider's MFA. If you require 2FA for an auth
        method, users without an authenticator set one up at their next login, and scripts can no longer log in with
        that method.
      </p>
      {mounts.map(({ path, accessor, required }) => (
        <Checkbox
          key={accessor}
          label={`Require 2FA for ${path}`}
          checked={required}
          onChange={(checked) => void setRequired(accessor, checked)}
        />
      ))}
      <ErrorMessage error={error} />
    </Card>
  );
}

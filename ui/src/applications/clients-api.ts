// Applications are OIDC clients of the default provider.

import { ApiError, encodePath, get, nullIfDenied, nullOnStatus, post, remove } from "../api";
import { requireUnchanged } from "../components/unchanged";
import type { Changes } from "../guides/changes";
import type { ClientUris } from "./address";
import { NO_LOGIN, type Preset, SCOPES } from "./presets";

export const APPLICATIONS_ROUTE = "applications";
export const CLIENTS_PATH = "identity/oidc/client";
export const PROVIDER_PATH = "identity/oidc/provider/default";
const EVERYONE = "allow_all";

export interface Client extends ClientUris {
  client_id: string;
  /** Missing for public clients and in list responses. */
  client_secret?: string;
  display_name?: string;
  /** A base64-encoded PNG. Missing in list responses. */
  icon?: string;
  assignments: string[];
  standard_scopes: boolean;
  /** Only a protected application has these. */
  upstream?: string;
  public_paths?: string[];
  require_mfa?: boolean;
  login_ttl?: number;
}

export interface Discovery {
  issuer: string;
  authorization_endpoint: string;
  token_endpoint: string;
  userinfo_endpoint: string;
  end_session_endpoint: string;
}

/** The IDs of the groups whose members may log in, or null for everyone. */
export type Audience = string[] | null;

export interface NewApplication {
  name: string;
  preset: Preset;
  /** Without a trailing slash. */
  address: string;
  redirectUris: string[];
  /** Whether it runs only in a browser or on a device, and therefore uses PKCE without a client secret. */
  isPublic: boolean;
}

export const clientPath = (name: string): string => `${CLIENTS_PATH}/${encodePath(name)}`;
const assignmentName = (name: string): string => `app-${name}`;
const assignmentPath = (name: string): string => `identity/oidc/assignment/${encodePath(assignmentName(name))}`;

export const fetchDiscovery = (): Promise<Discovery> => get(`${PROVIDER_PATH}/.well-known/openid-configuration`);

/** Create an application's client and, unless everyone may log in, its assignment. */
export const createApplication = (changes: Changes, application: NewApplication, audience: Audience): Promise<void> =>
  changes.apply(async () => {
    const { name, preset, address } = application;
    if (audience)
      await changes.create(`the assignment ${assignmentName(name)}`, assignmentPath(name), { group_ids: audience });
    const oidcSettings = {
      client_type: application.isPublic ? "public" : "confidential",
      redirect_uris: application.redirectUris,
      post_logout_redirect_uris: [address, `${address}/`, `${address}/login`],
      standard_scopes: true,
      id_token_ttl: "1h",
      access_token_ttl: "1h",
      ...preset.settings,
    };
    await changes.create(`the application ${name}`, clientPath(name), {
      client_id: name,
      assignments: [audience ? assignmentName(name) : EVERYONE],
      ...(preset === NO_LOGIN ? { protected_address: address } : oidcSettings),
    });
  });

/** Return who may log in to a client, or undefined if its assignments cannot be read or were not made by the UI. */
export async function fetchAudience(name: string, { assignments }: Client): Promise<Audience | undefined> {
  if (assignments.join() === EVERYONE) return null;
  if (assignments.join() !== assignmentName(name)) return undefined;
  const assignment = await nullOnStatus(
    get<{ group_ids: string[]; entity_ids: string[] }>(assignmentPath(name)),
    403,
    404,
  );
  return !assignment || assignment.entity_ids.length ? undefined : assignment.group_ids;
}

/** Change who may log in to a client. `previous` is the result of `fetchAudience`. */
export async function saveAudience(
  changes: Changes,
  name: string,
  previous: Audience,
  audience: Audience,
): Promise<void> {
  if (previous && audience) return void (await post(assignmentPath(name), { group_ids: audience }));
  await changes.apply(async () => {
    if (audience) {
      await removeAssignment(name); // It is left over if opening the application to everyone was interrupted.
      await changes.create(`the assignment ${assignmentName(name)}`, assignmentPath(name), { group_ids: audience });
    }
    await post(clientPath(name), { assignments: [audience ? assignmentName(name) : EVERYONE] });
  });
  if (previous) await removeAssignment(name);
}

export async function deleteApplication(name: string, shown: Client): Promise<void> {
  await requireUnchanged(shown, get<Client>(clientPath(name)));
  await remove(clientPath(name));
  if (shown.assignments.includes(assignmentName(name))) await removeAssignment(name);
}

/** Delete a client's own assignment. It is harmless if it stays, because another client uses it or access is denied. */
const removeAssignment = (name: string): Promise<unknown> => nullOnStatus(remove(assignmentPath(name)), 400, 403);

async function explainDenial(): Promise<string> {
  const token = await nullIfDenied(get<{ entity_id: string }>("auth/token/lookup-self"));
  return token?.entity_id
    ? "Your account is not allowed to log in to this application. To test it, open one of its groups under Users, and add yourself."
    : "Log in to Caveau as a user who may use the application. A root token does not belong to any user.";
}

/** Log in to a confidential client as the current user, as the application would, and return the ID token's claims. */
export async function testLogin(client: Client): Promise<Record<string, unknown>> {
  const {
    client_id,
    client_secret,
    redirect_uris: [redirect_uri],
  } = client;
  try {
    const request = { client_id, redirect_uri, response_type: "code", scope: SCOPES };
    const { code } = await post<{ code: string }>(`${PROVIDER_PATH}/authorize`, request);
    const grant = { grant_type: "authorization_code", code, redirect_uri, client_id, client_secret };
    const { id_token } = await post<{ id_token: string }>(`${PROVIDER_PATH}/token`, grant);
    const payload = atob((id_token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/"));
    return JSON.parse(new TextDecoder().decode(Uint8Array.from(payload, (byte) => byte.charCodeAt(0))));
  } catch (error) {
    if (!(error instanceof ApiError) || !error.data.error) throw error;
    const denied = error.data.error === "access_denied";
    throw new Error(denied ? await explainDenial() : `The login failed: ${String(error.data.error_description)}.`);
  }
}

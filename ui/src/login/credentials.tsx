import type { JSX } from "preact";
import { apiRequest, encodePath, hasStatus } from "../api";
import { Field } from "../components/field";
import { USERNAME_FIELD } from "../identity/userpass";
import { session } from "../session";
import { logOutOfApplications } from "./log-out";
import { handleLoginResponse, type PendingMfaLogin } from "./login-response";
import { type AuthMethod, OIDC_METHOD_TYPES, PASSWORD_METHOD_TYPES, rememberMethod } from "./methods";
import { type ExternalLogin, startOidcLogin } from "./oidc";
import { currentProviderRequest } from "./oidc-provider";

/** What remains of a login, if anything: MFA, or a login in another window. */
export type RemainingStep = [pendingMfa: PendingMfaLogin | null, externalLogin?: ExternalLogin | null];

/**
 * Add advice to a 400 or 403 login error. Methods other than userpass relay another system's message, which is quoted.
 */
function withLoginAdvice(error: Error, type: string): Error {
  // Like Vault, the server does not say which of the two applies.
  if (hasStatus(error, 403) && error.message === "permission denied") {
    return new Error(
      "Your account is disabled, or locked after several failed attempts. Only an administrator can enable a disabled " +
        "account. A locked one usually works again after 15 minutes.",
    );
  }
  const advice = hasStatus(error, 400) ? " If you have forgotten your password, ask an administrator to reset it." : "";
  const capitalized = error.message.replace(/^./, (first) => first.toUpperCase());
  const message =
    type === "userpass" ? capitalized : `Check your username and password. The server returned: ${error.message}`;
  return hasStatus(error, 400, 403) ? new Error(`${message}.${advice}`) : error;
}

/** Log in with the values of `CredentialFields`, and the fields `mount` and `role` if the form has them. */
export async function logIn(method: AuthMethod, namespace: string, form: FormData): Promise<RemainingStep> {
  const field = (name: string): string => String(form.get(name) ?? "");
  const { type } = method;
  const path = method.path || field("mount").replace(/\/+$/, "") || type;
  rememberMethod({ type, path });
  if (OIDC_METHOD_TYPES.includes(type)) return [null, await startOidcLogin(path, field("role"), namespace)];
  if (type === "token") {
    const token = field("password").trim();
    await apiRequest("GET", "sys/internal/ui/mounts", undefined, { token, namespace }).catch((error) => {
      throw hasStatus(error, 403)
        ? new Error('This token is not valid. If it belongs to a namespace, enter that under "Other ways to log in".')
        : error;
    });
    await logOutOfApplications({ token, namespace });
    session.begin(token, namespace, { pasted: true });
    return [null];
  }
  const name = field("username").trim();
  if (type === "userpass" && !new RegExp(`^${USERNAME_FIELD.pattern}$`).test(name))
    throw new Error("Enter your username. It has no spaces, and is not your email address.");
  const user = type === "userpass" ? name.toLowerCase() : name; // userpass names are lowercase
  const loginPath = `auth/${encodePath(path)}/login/${encodeURIComponent(user)}`;
  const response = await apiRequest("POST", loginPath, { password: field("password") }, { namespace, token: "" }).catch(
    (error) => {
      throw withLoginAdvice(error as Error, type);
    },
  );
  return [handleLoginResponse(response, namespace)];
}

/** Renders the fields for the credentials of an auth method. An OIDC provider asks for them on its own page. */
export function CredentialFields({ type, autofocus }: { type: string; autofocus: boolean }): JSX.Element | null {
  if (type === "token") return <Field label="Token" name="password" type="password" required autofocus={autofocus} />;
  return PASSWORD_METHOD_TYPES.includes(type) ? (
    <>
      <Field
        label="Username"
        name="username"
        autocomplete="username"
        defaultValue={currentProviderRequest("authorize")?.parameters.login_hint}
        required
        autofocus={autofocus}
      />
      <Field label="Password" name="password" type="password" autocomplete="current-password" required />
    </>
  ) : null;
}

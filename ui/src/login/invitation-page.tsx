import type { ComponentChildren, JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { fetchCurrentUser } from "../account/current-user";
import { apiRequest, encodePath, hasStatus, nullIfDenied } from "../api";
import { Brand } from "../components/brand";
import { Button } from "../components/button";
import { ErrorMessage } from "../components/error-message";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { NewPasswordField } from "../components/new-password-field";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import type { UserpassAccount } from "../identity/userpass";
import { logInWithPasskey } from "../passkeys/api";
import { fetchPasskeyOffer, unavailableReason } from "../passkeys/availability";
import { InvitationPasskey } from "../passkeys/invitation-passkey";
import { navigate } from "../router";
import { session } from "../session";
import { verbatim } from "../translation";
import { acceptInvitation, type InvitedAccount, lookUpInvitation, parseInvitation } from "./invitation";
import { logOut } from "./log-out";
import { handleLoginResponse, type PendingMfaLogin } from "./login-response";
import { rememberMethod } from "./methods";
import { MfaForm } from "./mfa-form";

const loginUrl = (namespace: string): string =>
  namespace ? `?${new URLSearchParams({ namespace: namespace.replace(/\/$/, "") })}#/` : "#/";

/** Lets an invited user choose a password or create a passkey, and logs them in. `path` is `TOKEN/NAMESPACE`. */
export function InvitationPage({ path }: { path: string }): JSX.Element {
  const invitation = parseInvitation(path);
  const query = useQuery(
    () => Promise.all([lookUpInvitation(invitation), fetchPasskeyOffer(invitation.namespace)]),
    [invitation],
  );
  const [pendingMfa, setPendingMfa] = useState<PendingMfaLogin | null>(null);
  const finish = async (): Promise<void> => navigate("start");
  const [hasPasskey, setHasPasskey] = useState(false);
  const continueLogin = async (mfa: PendingMfaLogin | null): Promise<void> => (mfa ? setPendingMfa(mfa) : finish());
  const [failedLogin, setFailedLogin] = useState<{ username: string; error: Error } | null>(null);
  const wasResponseLost = useRef(false);
  const accept = async ({ mount, username, namespace }: InvitedAccount, password: string): Promise<void> => {
    const logIn = (): Promise<void> =>
      logInWithUserpass({ mount, name: username }, password, namespace).then(continueLogin);
    try {
      await acceptInvitation(invitation, password);
    } catch (error) {
      wasResponseLost.current ||= hasStatus(error, 0);
      if (!wasResponseLost.current || !hasStatus(error, 400)) throw error;
      // The earlier attempt may have consumed the invitation, and set this password.
      return logIn().catch(() => Promise.reject(error));
    }
    await logIn().catch((error: Error) => setFailedLogin({ username, error }));
  };
  return (
    <RequireLoggedOut>
      {pendingMfa ? (
        <MfaStep pendingMfa={pendingMfa} onDone={finish} />
      ) : failedLogin ? (
        <>
          <PageTitle text="Your password is saved" />
          <p>
            You could not be logged in yet. You no longer need the invitation: log in as{" "}
            <strong>{verbatim(failedLogin.username)}</strong> with the password that you have just chosen.
          </p>
          <ErrorMessage error={failedLogin.error} />
          <a class="button main" href={loginUrl(invitation.namespace)}>
            Go to the login page
          </a>
        </>
      ) : hasPasskey ? (
        <>
          <PageTitle text="Your passkey is ready" />
          <Form
            action={() => logInWithPasskey(invitation.namespace).then(continueLogin)}
            submitLabel="Log in with a passkey"
          />
        </>
      ) : (
        <QueryResult query={query}>
          {([invited, passkeys]) =>
            invited ? (
              <ChoosePassword
                name={invited.username}
                namespace={invited.namespace}
                secondary={!unavailableReason(passkeys)}
                onSubmit={(password) => accept(invited, password)}
              >
                <InvitationPasskey invitation={invitation} status={passkeys} onCreated={() => setHasPasskey(true)} />
              </ChoosePassword>
            ) : (
              <InvalidInvitation />
            )
          }
        </QueryResult>
      )}
    </RequireLoggedOut>
  );
}

/** Log in with userpass and start the session. Returns the pending login instead if MFA is required. */
async function logInWithUserpass(
  { mount, name }: UserpassAccount,
  password: string,
  namespacePath: string,
): Promise<PendingMfaLogin | null> {
  const [path, namespace] = [encodePath(`auth/${mount}login/${name}`), namespacePath.replace(/\/$/, "")];
  rememberMethod({ type: "userpass", path: mount.replace(/\/$/, "") });
  return handleLoginResponse(await apiRequest("POST", path, { password }, { namespace, token: "" }), namespace);
}

/** Renders `children` only without a session, so that a link can never replace someone's session. */
function RequireLoggedOut({ children }: { children: ComponentChildren }): JSX.Element {
  const visitor = useQuery(async () => (session.token ? nullIfDenied(fetchCurrentUser()) : null), []);
  return (
    <main class="narrow" id="content" tabIndex={-1}>
      <Brand />
      <QueryResult query={visitor}>
        {(user) =>
          user ? (
            <>
              <PageTitle text="You are already logged in" />
              <p>
                You are logged in as <strong>{verbatim(user.name)}</strong>. To use this invitation, log out first.
              </p>
              <div class="buttons">
                <Button label="Stay logged in" kind="main" onClick={() => navigate("start")} />
                <Button label="Log out" onClick={() => void logOut().then(visitor.reload)} />
              </div>
            </>
          ) : (
            children
          )
        }
      </QueryResult>
    </main>
  );
}

interface ChoosePasswordProps {
  name: string;
  namespace: string;
  onSubmit: (password: string) => Promise<void>;
  /** Whether the alternative is usable, and therefore the main action. */
  secondary?: boolean;
  /** An alternative to the password, which is shown above it. */
  children?: ComponentChildren;
}

function ChoosePassword({ name, namespace, onSubmit, secondary, children }: ChoosePasswordProps): JSX.Element {
  const [password, setPassword] = useState("");
  return (
    <>
      <PageTitle text="Welcome" />
      <p>Check that this is your username.</p>
      <Field label="Username" readOnly value={name} onValueChange={() => {}} />
      {namespace ? <Field label="Namespace" readOnly value={namespace} onValueChange={() => {}} /> : null}
      <div class="login-options">
        {children}
        <Form action={() => onSubmit(password)} submitLabel="Log in" secondary={secondary}>
          <p>Choose a password that only you know.</p>
          {/* Password managers look for the username in the password's form. */}
          <input
            type="text"
            class="unseen"
            autocomplete="username"
            readOnly
            tabIndex={-1}
            aria-hidden="true"
            value={name}
          />
          <NewPasswordField label="Password" autofocus={!secondary} value={password} onValueChange={setPassword} />
        </Form>
      </div>
    </>
  );
}

function MfaStep({ pendingMfa, onDone }: { pendingMfa: PendingMfaLogin; onDone: () => Promise<void> }): JSX.Element {
  return (
    <>
      <PageTitle text="One more step" />
      <MfaForm pendingMfa={pendingMfa} onCancel={() => navigate("start")} onDone={onDone} />
    </>
  );
}

function InvalidInvitation(): JSX.Element {
  return (
    <>
      <PageTitle text="This link no longer works" />
      <p>
        This invitation was already used, was revoked or has expired. If you did not use it, ask the sender for a new
        one immediately, because someone else may have set your password.
      </p>
      <p>
        <a href="#/">Log in</a>
      </p>
    </>
  );
}

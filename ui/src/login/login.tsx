import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Brand } from "../components/brand";
import { ErrorMessage } from "../components/error-message";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { fetchPasskeyOffer } from "../passkeys/availability";
import { session } from "../session";
import { verbatim } from "../translation";
import { takeAutoRedirectMethod } from "./auto-redirect";
import { ExternalLoginPrompt } from "./external-login";
import { LoginOptions } from "./login-options";
import type { PendingMfaLogin } from "./login-response";
import { listAuthMethods } from "./methods";
import { MfaForm } from "./mfa-form";
import { type ExternalLogin, startOidcLogin } from "./oidc";

interface Props {
  /** Why the user has to log in. */
  reason: string;
  /** A login that returned from an OIDC redirect and still needs MFA. */
  pendingMfa: PendingMfaLogin | null;
  /** Set if the user is logging in to another application. `name` is empty if it is not known. */
  application: { name: string; namespace: string } | null;
}

/** Return the `namespace` query parameter, as in Vault's UI, or else the namespace of the last login. */
const initialNamespace = (): string => new URLSearchParams(location.search).get("namespace") ?? session.namespace;

/** Renders the current step of a login: credentials, waiting for an OIDC provider, or MFA. */
export function LoginPage({ application, ...props }: Props): JSX.Element {
  const [namespace, setNamespace] = useState(() => application?.namespace ?? initialNamespace());
  const query = useQuery(() => Promise.all([listAuthMethods(namespace), fetchPasskeyOffer(namespace)]), [namespace]);
  const [pendingMfa, setPendingMfa] = useState(props.pendingMfa);
  const [externalLogin, setExternalLogin] = useState<ExternalLogin | null>(null);
  const setStep = (mfa: PendingMfaLogin | null, external: ExternalLogin | null = null): void => {
    setPendingMfa(mfa);
    setExternalLogin(external);
  };
  const [redirectError, setRedirectError] = useState<Error | null>(null);
  useEffect(() => {
    const method = query.value && takeAutoRedirectMethod(query.value[0], namespace, props.reason);
    if (method) startOidcLogin(method.path, "", namespace, { replace: true }).then(setExternalLogin, setRedirectError);
  }, [query.value, namespace, props.reason]);
  return (
    <main class="narrow" tabIndex={-1}>
      <Brand />
      <PageTitle text={application?.name ? `Log in to ${verbatim(application.name)}` : "Log in"} />
      {props.reason ? (
        <p class="problem" role="alert">
          {props.reason}
        </p>
      ) : null}
      <ErrorMessage error={redirectError} />
      {pendingMfa ? (
        <MfaForm pendingMfa={pendingMfa} onCancel={() => setStep(null)} />
      ) : externalLogin ? (
        <ExternalLoginPrompt login={externalLogin} onDone={setStep} onCancel={() => setStep(null)} />
      ) : (
        // The form in which the user enters another namespace must stay while the methods of that namespace load.
        <QueryResult query={{ ...query, value: query.value ?? query.previous }}>
          {([methods, passkeys]) => (
            <LoginOptions
              methods={methods}
              passkeys={passkeys}
              onNextStep={setStep}
              requiresEntity={Boolean(application)}
              namespace={namespace}
              onNamespaceChange={setNamespace}
            />
          )}
        </QueryResult>
      )}
    </main>
  );
}

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, encodePath, hasStatus } from "../api";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { session } from "../session";
import { handleLoginResponse, type PendingMfaLogin } from "./login-response";
import {
  type AuthMethod,
  defaultMethod,
  methodKey,
  OIDC_METHOD_TYPES,
  PASSWORD_METHOD_TYPES,
  rememberMethod,
} from "./methods";
import { type ExternalLogin, startOidcLogin } from "./oidc";
import type { AuthorizationRequest } from "./oidc-provider";

interface Props {
  methods: AuthMethod[];
  application: AuthorizationRequest | null;
  /** The namespace of `methods`. */
  namespace: string;

  onNamespaceChange: (namespace: string) => void;
  /** Called with the remaining step, if any: MFA, or a login in another window. */
  onNextStep: (pendingMfa: PendingMfaLogin | null, externalLogin?: ExternalLogin | null) => void;
}

/**
 * Add advice to a 400 or 403 login error. Methods other than userpass relay another system's message, which is quoted.
 */
function withLoginAdvice(error: Error, type: string): Error {
  const advice = hasStatus(error, 400)
    ? "If you have forgotten your password, ask an administrator to reset it."
    : "After several failed attempts, an account is locked temporarily, usually for 15 minutes.";
  const capitalized = error.message.replace(/^./, (first) => first.toUpperCase());
  const message =
    type === "userpass" ? capitalized : `Check your username and password. The server returned: ${error.message}`;
  return hasStatus(error, 400, 403) ? new Error(`${message}. ${advice}`) : error;
}

/** Renders the first step of a login: the auth method, the credentials and the namespace. */
export function CredentialsForm({
  methods,
  application,
  onNextStep,
  namespace: initialNamespace,
  onNamespaceChange,
}: Props): JSX.Element {
  const [selectedKey, setSelectedKey] = useState("");
  const [mount, setMount] = useState("");
  const [namespace, setNamespace] = useState(initialNamespace);
  const [namespaceExpanded] = useState(Boolean(initialNamespace));
  const method =
    methods.find((method) => methodKey(method) === selectedKey) ?? defaultMethod(methods, Boolean(application));
  const { type, path } = method;
  const mountPath = path || mount.replace(/\/+$/, "") || type;
  const logIn = async (form: FormData): Promise<void> => {
    const [name, secret] = ["username", "password"].map((fieldName) => String(form.get(fieldName) ?? "")) as [
      string,
      string,
    ];
    rememberMethod({ type, path: mountPath });
    if (type === "token") {
      await apiRequest("GET", "sys/internal/ui/mounts", undefined, { token: secret.trim(), namespace }).catch(
        (error) => {
          throw hasStatus(error, 403)
            ? new Error("This token is not valid. If it belongs to a namespace, enter the namespace below.")
            : error;
        },
      );
      session.begin(secret.trim(), namespace, { pasted: true });
    } else if (OIDC_METHOD_TYPES.includes(type)) {
      onNextStep(null, await startOidcLogin(mountPath, name, namespace));
    } else {
      const user = type === "userpass" ? name.trim().toLowerCase() : name.trim(); // userpass names are lowercase
      const loginPath = `auth/${encodePath(mountPath)}/login/${encodeURIComponent(user)}`;
      const response = await apiRequest("POST", loginPath, { password: secret }, { namespace, token: "" }).catch(
        (error) => {
          throw withLoginAdvice(error as Error, type);
        },
      );
      onNextStep(handleLoginResponse(response, namespace));
    }
  };
  return (
    <Form action={logIn} submitLabel="Log in">
      <Select
        label="Auth method"
        value={methodKey(method)}
        options={methods.map((method) => [methodKey(method), method.title])}
        onValueChange={setSelectedKey}
      />
      {path ? null : <Field label="Mount path" placeholder={type} value={mount} onValueChange={setMount} />}
      {type === "token" ? <Field label="Token" name="password" type="password" required autofocus /> : null}
      {OIDC_METHOD_TYPES.includes(type) ? <Field label="Role" name="username" placeholder="default" /> : null}
      {PASSWORD_METHOD_TYPES.includes(type) ? (
        <>
          <Field label="Username" name="username" autocomplete="username" required autofocus />
          <Field label="Password" name="password" type="password" autocomplete="current-password" required />
        </>
      ) : null}
      <Collapsible label="Namespace" open={namespaceExpanded}>
        <Field
          label="Namespace path"
          placeholder="root"
          value={namespace}
          onValueChange={setNamespace}
          onChange={() => onNamespaceChange(namespace)}
        />
      </Collapsible>
    </Form>
  );
}

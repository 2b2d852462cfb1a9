import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Button } from "../components/button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { logInWithPasskey } from "../passkeys/api";
import { type PasskeyStatus, unavailableReason } from "../passkeys/availability";
import { CredentialFields, logIn, type RemainingStep } from "./credentials";
import "./login.css";
import { type AuthMethod, defaultMethod, isProvider, methodKey, OIDC_METHOD_TYPES } from "./methods";

interface Props {
  methods: AuthMethod[];
  passkeys: PasskeyStatus;
  /** Whether the login must identify a user, which a pasted token may not. */
  requiresEntity: boolean;
  /** The namespace of `methods` and `passkeys`. */
  namespace: string;
  onNamespaceChange: (namespace: string) => void;
  onNextStep: (...step: RemainingStep) => void;
}

/** Renders the first step of a login. Vault's terms appear only after "Other ways to log in". */
export function LoginOptions(props: Props): JSX.Element {
  const { methods, passkeys, namespace, onNextStep } = props;
  const [showsAll, setShowsAll] = useState(false);
  if (showsAll) return <AnyMethodForm {...props} onCancel={() => setShowsAll(false)} />;
  const passkeyProblem = unavailableReason(passkeys);
  const usual = defaultMethod(methods, props.requiresEntity);
  const offered = [usual, ...methods.filter((method) => method !== usual && isProvider(method))];
  return (
    <div class="login-options">
      {namespace ? <p class="quiet">Namespace: {namespace}</p> : null}
      {passkeyProblem ? null : (
        <Form action={async () => onNextStep(await logInWithPasskey(namespace))} submitLabel="Log in with a passkey" />
      )}
      {offered.map((method) => (
        <Form
          key={methodKey(method)}
          action={async (form) => onNextStep(...(await logIn(method, namespace, form)))}
          submitLabel={isProvider(method) ? `Log in with ${method.title}` : "Log in"}
          secondary={!passkeyProblem || method !== usual}
        >
          <CredentialFields type={method.type} autofocus={Boolean(passkeyProblem)} />
        </Form>
      ))}
      {passkeys.enabled && passkeyProblem ? <p class="quiet">{passkeyProblem}</p> : null}
      <Button label="Other ways to log in" kind="bare" onClick={() => setShowsAll(true)} />
    </div>
  );
}

/** Renders the form with which an operator chooses any auth method, mount, role and namespace. */
function AnyMethodForm({ methods, onNextStep, onCancel, ...props }: Props & { onCancel: () => void }): JSX.Element {
  const [selectedKey, setSelectedKey] = useState("");
  const [namespace, setNamespace] = useState(props.namespace);
  const method =
    methods.find((method) => methodKey(method) === selectedKey) ?? defaultMethod(methods, props.requiresEntity);
  const submit = async (form: FormData): Promise<void> => onNextStep(...(await logIn(method, namespace, form)));
  return (
    <Form action={submit} submitLabel="Log in" onCancel={onCancel} cancelLabel="Back">
      <Field
        label="Namespace path"
        placeholder="root"
        value={namespace}
        onValueChange={setNamespace}
        onChange={() => props.onNamespaceChange(namespace)}
      />
      <Select
        label="Auth method"
        value={methodKey(method)}
        options={methods.map((method) => [methodKey(method), method.title])}
        onValueChange={setSelectedKey}
      />
      {method.path ? null : <Field label="Mount path" name="mount" placeholder={method.type} />}
      {OIDC_METHOD_TYPES.includes(method.type) ? <Field label="Role" name="role" placeholder="default" /> : null}
      <CredentialFields type={method.type} autofocus />
    </Form>
  );
}

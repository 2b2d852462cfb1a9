import type { JSX } from "preact";
import { get, post } from "../api";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { SaveForm } from "../components/save-form";
import { useDraft } from "../components/use-draft";
import { formatTtl } from "../engines/ttl";
import { type Client, clientPath } from "./clients-api";

const toFields = (client: Client) => ({
  upstream: client.upstream ?? "",
  public_paths: (client.public_paths ?? []).join(", "),
  require_mfa: Boolean(client.require_mfa),
  login_ttl: formatTtl(client.login_ttl ?? 0),
});

/** Changes the rules of an application that a reverse proxy protects. */
export function ProtectionForm(props: { name: string; client: Client }): JSX.Element {
  const path = clientPath(props.name);
  const draft = useDraft(toFields(props.client), {
    read: async () => toFields(await get<Client>(path)),
    write: ({ upstream, public_paths: paths, require_mfa, login_ttl: ttl }) =>
      post(path, {
        upstream: upstream?.trim(),
        public_paths: paths?.split(/[\s,]+/).filter(Boolean),
        require_mfa,
        login_ttl: ttl === undefined ? undefined : ttl.trim() || 0,
      }),
  });
  return (
    <Card title="Rules">
      <SaveForm action={draft.save}>
        <Checkbox
          label="Require two-factor authentication or a passkey"
          checked={draft.values.require_mfa}
          onChange={(isRequired) => draft.set("require_mfa", isRequired)}
        />
        <Field
          label="Login duration"
          hint="How long after logging in users must do so again, such as 12h. The default is 30 days. Shortening it ends all logins."
          {...draft.bind("login_ttl")}
        />
        {props.client.protected_address?.includes("*") ? null : (
          <>
            {" "}
            <Field
              label="Public paths"
              hint="Paths that need no login, separated by commas, such as /health, /api/*."
              {...draft.bind("public_paths")}
            />
            <Field
              label="Upstream"
              hint="The URL at which only the proxy reaches the application. It goes into the configuration below."
              placeholder="http://127.0.0.1:8080"
              {...draft.bind("upstream")}
            />
          </>
        )}
      </SaveForm>
    </Card>
  );
}

import type { JSX } from "preact";
import { get, nullOnClientError, post, remove } from "../api";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { showToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { fetchPasskeyStatus } from "./availability";
import { CONFIG_PATH, mayConfigurePasskeys, PasskeySetup } from "./setup";

/** Lets an administrator turn passkeys on, and choose the addresses at which they work. */
export function PasskeySettingsCard(): JSX.Element | null {
  const { value, reload } = useQuery(async () => {
    if (!(await mayConfigurePasskeys())) return null;
    return { ...(await fetchPasskeyStatus()), config: await nullOnClientError(get<{ rp_id: string }>(CONFIG_PATH)) };
  }, []);
  if (!value) return null;
  const { enabled, origins, config } = value;
  const save = async (fields: FormData): Promise<void> => {
    await post(CONFIG_PATH, {
      origins: String(fields.get("origins")).match(/[^\s,]+/g) ?? [],
      rp_id: fields.get("rp_id"),
    });
    showToast("The passkey addresses have been saved.");
    reload();
  };
  return (
    <Card title="Passkeys">
      {enabled ? <p>Users can log in with a passkey at {origins.join(" and ")}.</p> : null}
      <PasskeySetup status={value} onChanged={reload} />
      <div class="buttons">
        {enabled ? (
          <DialogButton label="Change passkey addresses">
            {(close) => (
              <Form action={(fields) => save(fields).then(close)} submitLabel="Save" onCancel={close}>
                <Field
                  label="Addresses of the web UI"
                  name="origins"
                  hint="Separate several addresses with commas."
                  placeholder="https://vault.example.com"
                  defaultValue={origins.join(", ")}
                  required
                />
                <Field
                  label="Passkey domain"
                  name="rp_id"
                  hint="The host name of the addresses, or a parent domain. If you change it later, all passkeys stop working."
                  placeholder="The host name of the first address"
                  defaultValue={config?.rp_id}
                />
              </Form>
            )}
          </DialogButton>
        ) : null}
        {config ? (
          <DialogButton label="Turn off passkeys">
            {(close) => (
              <Form
                action={() => remove(CONFIG_PATH).then(close).then(reload)}
                submitLabel="Turn off"
                danger
                onCancel={close}
              >
                <p>
                  Users who have only a passkey cannot log in until you turn passkeys on again or reset their login.
                </p>
              </Form>
            )}
          </DialogButton>
        ) : null}
      </div>
    </Card>
  );
}

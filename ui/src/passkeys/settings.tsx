import type { JSX } from "preact";
import { get, nullOnClientError, post, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { showToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { addressProblem, fetchPasskeyStatus } from "./availability";

const CONFIG_PATH = "identity/passkey/config";

/** Lets an administrator turn passkeys on, and choose the addresses at which they work. */
export function PasskeySettingsCard(): JSX.Element | null {
  const { value, reload } = useQuery(async () => {
    if (!(await fetchCapabilities(CONFIG_PATH))(CONFIG_PATH, "update")) return null;
    return { ...(await fetchPasskeyStatus()), config: await nullOnClientError(get<{ rp_id: string }>(CONFIG_PATH)) };
  }, []);
  if (!value) return null;
  const { enabled, origins, config } = value;
  const problem = addressProblem();
  const save = async (fields: FormData): Promise<void> => {
    await post(CONFIG_PATH, {
      origins: String(fields.get("origins")).match(/[^\s,]+/g) ?? [],
      rp_id: fields.get("rp_id"),
    });
    showToast("Passkeys are on. Users can add them on their account page.");
    reload();
  };
  return (
    <Card title="Passkeys">
      <p>
        {enabled
          ? `Users can log in with a passkey at ${origins.join(" and ")}.`
          : "Let users log in with a fingerprint, face or security key instead of a password."}{" "}
        {problem && !enabled ? `${problem} Give this server a host name and a trusted certificate first.` : ""}
      </p>
      <div class="buttons">
        <DialogButton label={enabled ? "Change passkey addresses" : "Set up passkeys"}>
          {(close) => (
            <Form
              action={(fields) => save(fields).then(close)}
              submitLabel={enabled ? "Save" : "Turn on passkeys"}
              onCancel={close}
            >
              <Field
                label="Addresses of the web UI"
                name="origins"
                hint="Separate several addresses with commas."
                placeholder="https://vault.example.com"
                defaultValue={enabled ? origins.join(", ") : problem ? "" : location.origin}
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

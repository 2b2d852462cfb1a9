import type { JSX } from "preact";
import { get, nullOnStatus, post, remove } from "../api";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { showToast } from "../components/toast";
import { useDraft } from "../components/use-draft";
import { useQuery } from "../components/use-query";
import { fetchPasskeyStatus, type PasskeyStatus } from "./availability";
import { LockedOutUsers } from "./locked-out-users";
import { CONFIG_PATH, mayConfigurePasskeys, PasskeySetup } from "./setup";

interface Settings extends PasskeyStatus {
  /** Null if it is inherited from a parent namespace, or the user may not read it. */
  config: { rp_id: string } | null;
}

const fetchSettings = async (): Promise<Settings> => ({
  ...(await fetchPasskeyStatus()),
  config: await nullOnStatus(get<{ rp_id: string }>(CONFIG_PATH), 403, 404),
});

/** Lets an administrator turn passkeys on, and choose the addresses at which they work. */
export function PasskeySettingsCard(): JSX.Element | null {
  const { value } = useQuery(async () => ((await mayConfigurePasskeys()) ? fetchSettings() : null), []);
  if (!value) return null;
  const { enabled, origins, config } = value;
  return (
    <Card title="Passkeys">
      {enabled ? <p>Users can log in with a passkey at {origins.join(" and ")}.</p> : null}
      <PasskeySetup status={value} />
      <div class="buttons">
        {enabled ? (
          <DialogButton label="Change passkey addresses">
            {(close) => <AddressesForm settings={value} onClose={close} />}
          </DialogButton>
        ) : null}
        {config ? (
          <DialogButton label="Turn off passkeys">
            {(close) => (
              <Form action={() => remove(CONFIG_PATH).then(close)} submitLabel="Turn off" danger onCancel={close}>
                <LockedOutUsers />
              </Form>
            )}
          </DialogButton>
        ) : null}
      </div>
    </Card>
  );
}

const toFields = ({ origins, config }: Settings): { origins: string; domain: string } => ({
  origins: origins.join(", "),
  domain: config?.rp_id ?? "",
});

function AddressesForm(props: { settings: Settings; onClose: () => void }): JSX.Element {
  const { settings, onClose } = props;
  const draft = useDraft(toFields(settings), {
    read: async () => toFields(await fetchSettings()),
    write: (changes, merged) => {
      // Omitted origins stay as they are, and may follow the public address. Inherited ones must be copied.
      const origins = settings.config ? changes.origins : merged.origins;
      return post(CONFIG_PATH, { origins: origins?.split(/[\s,]+/).filter(Boolean), rp_id: changes.domain });
    },
  });
  const save = async (): Promise<void> => {
    await draft.save();
    showToast("The passkey addresses have been saved.");
    onClose();
  };
  return (
    <Form action={save} submitLabel="Save" onCancel={onClose}>
      <Field
        label="Addresses of the web UI"
        hint="Separate several addresses with commas."
        placeholder="https://vault.example.com"
        required
        {...draft.bind("origins")}
      />
      <Field
        label="Passkey domain"
        hint="The host name of the addresses, or a parent domain. If you change it later, all passkeys stop working."
        placeholder="The host name of the first address"
        {...draft.bind("domain")}
      />
    </Form>
  );
}

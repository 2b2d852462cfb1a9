import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { NewPasswordField } from "../components/new-password-field";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { changePasswordPath, type UserpassAccount } from "../identity/userpass";
import { fetchOwnPasskeys } from "../passkeys/api";
import { AddPasskey } from "../passkeys/own-passkeys";

interface Props {
  login: UserpassAccount;
  onChanged?: () => void;
}

/** Renders the form with which users change their own userpass password. */
export function ChangePasswordCard({ login, onChanged }: Props): JSX.Element {
  const [currentPassword, setCurrentPassword] = useState("");
  const [newPassword, setNewPassword] = useState("");
  const [revokeOthers, setRevokeOthers] = useState(true);
  const path = changePasswordPath(login);
  const may = useQuery(() => fetchCapabilities(path), [path]);
  const own = useQuery(fetchOwnPasskeys, []).value;
  const removesPasskeys = revokeOthers && Boolean(own?.passkeys.length);
  const [offersPasskey, setOffersPasskey] = useState(false);
  const changePassword = async (): Promise<void> => {
    await post(encodePath(path), {
      password: currentPassword,
      new_password: newPassword,
      keep_sessions: !revokeOthers,
    });
    setCurrentPassword("");
    setNewPassword("");
    setOffersPasskey(removesPasskeys);
    showToast("Password changed.");
    onChanged?.();
  };
  return (
    <Card title="Password">
      <QueryResult query={may}>
        {(may) =>
          may(path, "update") ? (
            <Form action={changePassword} submitLabel="Change password">
              <input
                type="text"
                class="unseen"
                autocomplete="username"
                readOnly
                tabIndex={-1}
                aria-hidden="true"
                value={login.name}
              />
              <Field
                label="Current password"
                type="password"
                autocomplete="current-password"
                required
                value={currentPassword}
                onValueChange={setCurrentPassword}
              />
              <NewPasswordField label="New password" value={newPassword} onValueChange={setNewPassword} />
              <Checkbox label="Log out my other devices" checked={revokeOthers} onChange={setRevokeOthers} />
              {removesPasskeys ? (
                <p>
                  This also removes your passkeys, because anyone who knew your password could have added one. If you
                  have 2FA, they remain, but only as a second factor. You can add your own again afterwards.
                </p>
              ) : null}
            </Form>
          ) : (
            <p>
              You do not have permission to change your password. An administrator can enable this by selecting{" "}
              <strong>Reset password</strong> on your page under <strong>Users</strong>.
            </p>
          )
        }
      </QueryResult>
      {offersPasskey && own && !own.unavailable_reason ? (
        <>
          <p role="status">To log in without your password again, add your passkey again.</p>
          <DialogButton label="Add your passkey again">
            {(close) => <AddPasskey own={own} onAdded={() => setOffersPasskey(false)} onClose={close} />}
          </DialogButton>
        </>
      ) : null}
    </Card>
  );
}

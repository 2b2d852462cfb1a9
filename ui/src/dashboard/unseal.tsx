import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest } from "../api";
import { Brand } from "../components/brand";
import { ErrorMessage } from "../components/error-message";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { PageTitle } from "../components/page-title";
import { usePolling } from "../components/use-query";
import type { SealStatus } from "./seal-status";

const POLL_INTERVAL_SECONDS = 3;

interface Props {
  status: SealStatus;
  /** Why the latest poll has failed, for example because the server is restarting. */
  error?: Error;
  reload: () => void;
}

/** Shows the unseal progress and a form that submits a key share. */
export function UnsealPage({ status, error, reload }: Props): JSX.Element {
  const [share, setShare] = useState("");
  usePolling(reload, POLL_INTERVAL_SECONDS); // other operators may submit shares too
  const unseal = async (): Promise<void> => {
    try {
      await apiRequest("PUT", "sys/unseal", { key: share.trim() });
    } catch (failure) {
      // A wrong share shows only when the last one has arrived, and the server then discards all of them.
      if (!/message authentication failed/.test(String(failure))) throw failure;
      throw new Error(
        status.t > 1
          ? "At least one of these key shares is wrong, so the count has restarted. Check them, and enter them all again."
          : "This key does not unseal this server. Check it, and enter it again.",
        { cause: failure },
      );
    } finally {
      setShare("");
      reload();
    }
  };
  return (
    <main class="narrow">
      <Brand />
      <PageTitle text="This server is sealed" />
      <p>
        Your data is safe, but the server cannot be used until it is unsealed. If you do not have a key share, contact
        an administrator. This page continues automatically once the server is unsealed.
      </p>
      {status.recovery_seal ? (
        <p>
          This server normally unseals automatically at startup. If it was sealed manually, enter the{" "}
          <strong>{status.t > 1 ? "recovery keys" : "recovery key"}</strong> or restart the server. Otherwise, check the
          server log for the cause.
        </p>
      ) : null}
      <ErrorMessage error={error} />
      <p id="progress" role="status">
        {status.progress} of {status.t} {status.recovery_seal ? "recovery keys" : "key shares"} entered.
      </p>
      <progress value={status.progress} max={status.t} aria-labelledby="progress" />
      <Form action={unseal} submitLabel="Unseal">
        <Field
          label={status.recovery_seal ? "Recovery key" : "Key share"}
          type="password"
          required
          autofocus
          value={share}
          onValueChange={setShare}
        />
      </Form>
    </main>
  );
}

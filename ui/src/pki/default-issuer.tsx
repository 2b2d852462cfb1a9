import type { JSX } from "preact";
import { encodePath, get, post } from "../api";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { showToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import type { Issuer } from "./ca-api";

interface Props {
  mount: string;
  issuer: Issuer;
  /** The default issuer, if there is one. */
  current?: Issuer;
}

/** Renders a button that makes an issuer the default, after a confirmation that says who will trust it. */
export function SetDefaultIssuerButton({ mount, issuer, current }: Props): JSX.Element {
  const setDefault = async (): Promise<void> => {
    await post(`${encodePath(mount)}config/issuers`, { default: issuer.id });
    showToast(`${issuer.name} is now the default issuer.`);
  };
  return (
    <DialogButton label="Set as default">
      {(close) => (
        <Form submitLabel="Set as default" danger action={() => setDefault().then(close)} onCancel={close}>
          <p>
            New and renewed certificates will be signed by {issuer.name} (serial number{" "}
            <code class="fingerprint">{issuer.serial}</code>), unless their role names another issuer.
          </p>
          {current ? <TrustChange mount={mount} from={current} to={issuer} /> : null}
        </Form>
      )}
    </DialogButton>
  );
}

/** Return the last certificate of the chain that the server sends with an issuer's certificates. */
async function fetchTopOfChain(mount: string, id: string): Promise<string | undefined> {
  return (await get<{ ca_chain: string[] }>(`${encodePath(mount)}issuer/${id}/json`)).ca_chain.at(-1);
}

function TrustChange({ mount, from, to }: { mount: string; from: Issuer; to: Issuer }): JSX.Element {
  const query = useQuery(
    () => Promise.all([fetchTopOfChain(mount, from.id), fetchTopOfChain(mount, to.id)]),
    [mount, from.id, to.id],
  );
  return (
    <QueryResult query={query}>
      {([oldRoot, newRoot]) =>
        oldRoot === newRoot ? (
          <p>It has the same root CA as the current default, so devices that trust that root need no change.</p>
        ) : (
          <p>
            <strong>Devices that trust only the current default, {from.name}, may reject these certificates.</strong>{" "}
            Install the new CA's certificate on them first.
          </p>
        )
      }
    </QueryResult>
  );
}

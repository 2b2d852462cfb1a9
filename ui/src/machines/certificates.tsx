import { Plus, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { create, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Snippet } from "../components/snippet";
import { Table } from "../components/table";
import { requireUnchanged } from "../components/unchanged";
import { useQuery } from "../components/use-query";
import { parseHostName } from "../format";
import { quoteShell } from "../quoting";
import { verbatim } from "../translation";
import { certificateNamePath, fetchMachine, type Machine } from "./machines-api";

interface Props {
  machine: Machine;
}

/** Lists the DNS names for which a machine can get TLS certificates. */
export function CertificatesCard({ machine }: Props): JSX.Element {
  const names = Object.keys(machine.certificates);
  const [firstName] = names;
  const may = useQuery(
    () => fetchCapabilities(...Object.keys(machine.certificates).map(certificateNamePath)),
    [machine.certificates],
  ).value;
  const removeName = async (name: string): Promise<void> => {
    await requireUnchanged(
      machine.certificates,
      fetchMachine(machine).then(({ certificates }) => certificates),
    );
    await remove(certificateNamePath(name));
  };
  return (
    <Card title="TLS certificates">
      <Table
        headers={["DNS name", "PKI mount", "Actions"]}
        emptyText="This machine has no names for certificates."
        rows={names.map((name) => [
          verbatim(name),
          machine.certificates[name] ? verbatim(machine.certificates[name]) : "Disabled",
          may?.(certificateNamePath(name), "delete") ? (
            <ConfirmButton
              label="Remove name"
              icon={Trash2}
              question={`Remove ${verbatim(name)}? This revokes the machine's certificates that have this name.`}
              action={() => removeName(name)}
            />
          ) : null,
        ])}
      />
      <div class="buttons">
        <DialogButton label="Add DNS name" icon={Plus}>
          {(close) => <NameForm machine={machine} onClose={close} />}
        </DialogButton>
      </div>
      {firstName ? (
        <Snippet
          label="Certificate command"
          text={`caveau sync add -certificate=${quoteShell(firstName)} -command='systemctl reload-or-restart SERVICE'`}
        >
          Replace SERVICE, and run this command on the host. It writes <code>tls.crt</code> and <code>tls.key</code> to
          the current directory, and <code>caveau sync</code> renews them. A Compose project needs no{" "}
          <code>-command</code>.
        </Snippet>
      ) : null}
    </Card>
  );
}

function NameForm({ machine, onClose }: Props & { onClose: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [pkiMount, setPkiMount] = useState("");
  const add = async (): Promise<void> => {
    await create(certificateNamePath(parseHostName(name).toLowerCase().replace(/\.$/, "")), {
      machine: machine.name,
      mount: machine.mount.replace(/\/$/, ""),
      ...(pkiMount.trim() ? { pki_mount: pkiMount.trim() } : {}),
    });
    onClose();
  };
  return (
    <Form submitLabel="Add name" action={add} onCancel={onClose}>
      <Field label="DNS name" required value={name} onValueChange={setName} hint="For example, nas.home.arpa." />
      <Field
        label="PKI mount"
        value={pkiMount}
        onValueChange={setPkiMount}
        hint="Leave this empty for the CA of the machine's other names, or else the server's own."
      />
    </Form>
  );
}

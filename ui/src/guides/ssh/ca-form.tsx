import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, get, listKeys, nullIfDenied, post } from "../../api";
import { Field } from "../../components/field";
import { Form } from "../../components/form";
import { useQuery } from "../../components/use-query";
import { listMounts, trimMountPath } from "../../engines/mounts";
import { ensureSecretsEngine } from "../changes";

export interface SshCa {
  /** Without a trailing slash. */
  mount: string;
  publicKey: string;
}

const hasCa = async (mount: string): Promise<boolean> => (await listKeys(`${encodePath(mount)}/issuers`)).length > 0;

/** List the SSH mounts that already have a CA, without trailing slashes. */
async function listMountsWithCa(): Promise<string[]> {
  const mounts = (await listMounts("secret", "ssh")).map(({ path }) => path.slice(0, -1));
  const withCa = await Promise.all(mounts.map((mount) => nullIfDenied(hasCa(mount))));
  return mounts.filter((_, index) => withCa[index]);
}

/** Return the default CA of an SSH mount. The mount and the CA are created if they are missing. */
async function ensureCa(mount: string): Promise<SshCa> {
  await ensureSecretsEngine(mount, "ssh");
  const path = `${encodePath(mount)}/config/ca`;
  if (!(await hasCa(mount))) await post(path, { key_type: "ed25519" });
  return { mount, publicKey: (await get<{ public_key: string }>(path)).public_key.trim() };
}

/** Renders the form that creates an SSH CA, or selects an existing one. */
export function SshCaForm({ onDone }: { onDone: (ca: SshCa) => void }): JSX.Element {
  const [input, setInput] = useState("ssh");
  const mount = trimMountPath(input);
  const exists = useQuery(listMountsWithCa, []).value?.includes(mount);
  return (
    <Form action={async () => onDone(await ensureCa(mount))} submitLabel={exists ? "Use the existing CA" : "Create CA"}>
      <Field
        label="Path"
        required
        value={input}
        onValueChange={setInput}
        hint={
          exists
            ? "The SSH secrets engine at this path already has a CA, which stays unchanged. To create a separate CA, enter another path."
            : "The path of the SSH secrets engine. The CA's private key never leaves the server."
        }
      />
    </Form>
  );
}

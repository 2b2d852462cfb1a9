import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { nullOnStatus } from "../api";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { listApiPaths, listMountPaths } from "./path-suggestions";
import { useDescribedRules } from "./rules-api";

/** All capabilities, with what they allow. */
const CAPABILITIES = [
  ["read", "read"],
  ["list", "list folders"],
  ["create", "create new data"],
  ["update", "change existing data, and run most other operations"],
  ["patch", "partially update data"],
  ["delete", "delete"],
  ["scan", "list folders recursively"],
  ["subscribe", "receive events (also requires list)"],
  ["sudo", "use root-protected paths (in addition to other capabilities)"],
  ["deny", "block all access, even if other policies allow it"],
] as const;

/** Return a rule as policy text. The form rejects quotation marks and backslashes in `path`. */
const formatRule = (path: string, capabilities: string[]): string =>
  `path "${path}" {\n  capabilities = [${capabilities.map((capability) => `"${capability}"`).join(", ")}]\n}\n`;

interface Props {
  policyName: string;
  /** Called with the rule as HCL. */
  onAdd: (text: string) => void;
  onClose: () => void;
}

/** Renders a form that builds a rule from a path and a selection of capabilities. */
export function NewRuleForm({ policyName, onAdd, onClose }: Props): JSX.Element {
  const [path, setPath] = useState("");
  const [selected, setSelected] = useState<string[]>(["read"]);
  const datalistId = useId();
  const mounts = useQuery(listMountPaths, []).value ?? [];
  // The longest, because they are sorted.
  const mount = mounts.filter((candidate) => path.startsWith(candidate)).at(-1) ?? "";
  const paths =
    useQuery(async () => (mount ? await nullOnStatus(listApiPaths(mount), 403, 404) : null), [mount]).value ?? [];
  const capabilities = CAPABILITIES.map(([name]) => name).filter((name) => selected.includes(name));
  const isUnfinished = !paths.includes(path) && [...mounts, ...paths].some((candidate) => candidate.startsWith(path));
  const rule = path && !isUnfinished ? formatRule(path, capabilities) : "";
  const description = useDescribedRules(policyName, rule).value?.[0]?.description;
  const submit = async (): Promise<void> => {
    onAdd(formatRule(path, capabilities));
    onClose();
  };
  return (
    <Form action={submit} submitLabel="Add" onCancel={onClose}>
      <Field
        label="Path"
        required
        autofocus
        pattern={'[^"\\\\]+'}
        list={datalistId}
        value={path}
        onValueChange={setPath}
        hint="A * at the end matches any suffix. A + between slashes matches any single path segment."
      />
      <datalist id={datalistId}>
        {[...mounts, ...paths].map((candidate) => (
          <option key={candidate} value={candidate} />
        ))}
      </datalist>
      <fieldset>
        <legend>Capabilities</legend>
        {CAPABILITIES.map(([name, allows]) => (
          <Checkbox
            key={name}
            label={name === allows ? name : `${name}: ${allows}`}
            checked={selected.includes(name)}
            onChange={(checked) =>
              setSelected(checked ? [...selected, name] : selected.filter((candidate) => candidate !== name))
            }
          />
        ))}
      </fieldset>
      <p role="status">{rule && description ? verbatim(description) : null}</p>
    </Form>
  );
}

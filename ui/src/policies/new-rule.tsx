import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { nullOnStatus } from "../api";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import type { KvMount } from "../secrets/kv";
import { CAPABILITIES, describeRule } from "./describe-rule";
import { listApiPaths, listMountPaths } from "./path-suggestions";

/** Return a rule as policy text. The form rejects quotation marks and backslashes in `path`. */
const formatRule = (path: string, capabilities: string[]): string =>
  `path "${path}" {\n  capabilities = [${capabilities.map((capability) => `"${capability}"`).join(", ")}]\n}\n`;

interface Props {
  kvs: KvMount[];
  /** Called with the rule as HCL. */
  onAdd: (text: string) => void;
  onClose: () => void;
}

/** Renders a form that builds a rule from a path and a selection of capabilities. */
export function NewRuleForm({ kvs, onAdd, onClose }: Props): JSX.Element {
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
      <p role="status">{path && !isUnfinished ? describeRule({ path, capabilities, conditions: [] }, kvs) : null}</p>
    </Form>
  );
}

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { orNothing } from "../api";
import { Check } from "../parts/check";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { useLoaded } from "../parts/loaded";
import type { Kv } from "../secrets/kv";
import { mountPaths, pathsIn } from "./known-paths";
import { CAPABILITIES, sentence } from "./sentences";

/** Return a rule as policy text. The form rejects quotation marks and backslashes in ``path``. */
const rule = (path: string, capabilities: string[]): string =>
  `path "${path}" {\n  capabilities = [${capabilities.map((each) => `"${each}"`).join(", ")}]\n}\n`;

interface Props {
  kvs: Kv[];
  /** Gets the text of the rule. */
  add: (text: string) => void;
  close: () => void;
}

/** Writes a rule from a path and capabilities that one can choose. */
export function NewRule({ kvs, add, close }: Props): JSX.Element {
  const [path, setPath] = useState("");
  const [chosen, setChosen] = useState<string[]>(["read"]);
  const suggestions = useId();
  const mounts = useLoaded(mountPaths, []).value ?? [];
  const mount = mounts.filter((each) => path.startsWith(each)).at(-1) ?? ""; // the longest, because they are sorted
  const paths = useLoaded(async () => (mount ? await orNothing(pathsIn(mount)) : null), [mount]).value ?? [];
  const capabilities = CAPABILITIES.map(([name]) => name).filter((name) => chosen.includes(name));
  const isUnfinished = !paths.includes(path) && [...mounts, ...paths].some((each) => each.startsWith(path));
  const write = async (): Promise<void> => {
    add(rule(path, capabilities));
    close();
  };
  return (
    <Form action={write} submit="Add" cancel={close}>
      <Field
        label="Path"
        required
        autofocus
        pattern={'[^"\\\\]+'}
        list={suggestions}
        value={path}
        onText={setPath}
        hint="A * at the end stands for everything below, and a + between slashes for any one name."
      />
      <datalist id={suggestions}>
        {[...mounts, ...paths].map((each) => (
          <option key={each} value={each} />
        ))}
      </datalist>
      <fieldset>
        <legend>Capabilities</legend>
        {CAPABILITIES.map(([name, allows]) => (
          <Check
            key={name}
            label={name === allows ? name : `${name}: ${allows}`}
            checked={chosen.includes(name)}
            onChange={(on) => setChosen(on ? [...chosen, name] : chosen.filter((each) => each !== name))}
          />
        ))}
      </fieldset>
      <p role="status">{path && !isUnfinished ? sentence({ path, capabilities, conditions: [] }, kvs) : null}</p>
    </Form>
  );
}

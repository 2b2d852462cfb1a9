import type { JSX } from "preact";
import { useId } from "preact/hooks";
import { list, orNothing } from "../api";
import { Choice } from "../parts/choice";
import { Field } from "../parts/field";
import { useLoaded } from "../parts/loaded";
import type { Kv } from "../secrets/kv";
import { type Level, LEVEL_HINTS, LEVELS, toPath } from "./access";

/** What the fields contain. ``level`` is empty for nothing. */
export interface Wished {
  mount: string;
  /** Of a folder or a secret, as people type it. */
  path: string;
  level: Level | "";
}

export const NOTHING: Wished = { mount: "", path: "", level: "" };

/** Return the path, including its mount, and the level of a grant. Null if no level is selected. */
export async function toGrant(
  { mount, path, level }: Wished,
  kvs: Kv[],
): Promise<{ path: string; level: Level } | null> {
  const kv = kvs.find(({ path }) => path === mount) ?? kvs[0];
  return kv && level ? { path: kv.path + (await toPath(kv, path)), level } : null;
}

interface Props {
  kvs: Kv[];
  value: Wished;
  change: (to: Wished) => void;
  /** Whether nothing is a choice, too. */
  optional?: boolean;
}

/** Asks for a mount, a folder or a secret, and for what somebody may do there. */
export function GrantFields({ kvs, value, change, optional }: Props): JSX.Element {
  return (
    <>
      <Choice
        label="They may"
        value={value.level}
        options={optional ? [["", "see nothing yet"], ...LEVELS] : LEVELS}
        onText={(level) => change({ ...value, level: level as Level })}
      />
      {value.level ? (
        <>
          <p class="quiet">{LEVEL_HINTS[value.level]}</p>
          <Choice
            label="In"
            value={value.mount || (kvs[0]?.path ?? "")}
            options={kvs.map(({ path }) => [path, path.slice(0, -1)])}
            onText={(mount) => change({ ...value, mount })}
          />
          <PathField
            kv={kvs.find(({ path }) => path === value.mount) ?? kvs[0]}
            value={value.path}
            onText={(path) => change({ ...value, path })}
          />
        </>
      ) : null}
    </>
  );
}

interface PathProps {
  kv: Kv | undefined;
  value: string;
  onText: (path: string) => void;
}

/** A folder or a secret. A folder may also be a new one: whoever means another one would otherwise only learn it from the
 * person. */
function PathField({ kv, value, onText }: PathProps): JSX.Element {
  const suggestions = useId();
  const typed = value.trim().replace(/^\/+/, "");
  const above = typed.replace(/[^/]*\/*$/, "");
  const known = useLoaded(async () => {
    const names = kv ? await orNothing(list(kv.at("metadata", above))) : null;
    return names && { above, paths: names.map((name) => above + name) };
  }, [kv?.path, above]).value;
  const hint = (): string => {
    if (!typed) return "Such as family, or family/wifi. Without one, it is for all secrets there.";
    if (known?.above !== above) return "";
    if (known.paths.includes(typed) && !typed.endsWith("/")) return "It is only for this secret.";
    return known.paths.includes(typed.replace(/\/*$/, "/"))
      ? "It is for everything in this folder."
      : "There is no such folder yet. It is for what somebody stores there.";
  };
  return (
    <>
      <Field
        label="Only the folder or secret"
        placeholder="everything"
        value={value}
        onText={onText}
        list={suggestions}
        hint={hint()}
      />
      <datalist id={suggestions}>
        {known?.paths.map((path) => (
          <option key={path} value={path} />
        ))}
      </datalist>
    </>
  );
}

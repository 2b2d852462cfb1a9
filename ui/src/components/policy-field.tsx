import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { listKeys, nullIfDenied } from "../api";
import { parseNameList } from "../format";
import { Button } from "./button";
import { Field, type FieldProps } from "./field";
import { useQuery } from "./use-query";

const MAX_SUGGESTIONS = 12;

interface Props extends Omit<FieldProps, "label" | "value" | "onValueChange"> {
  value: string[];
  onValueChange: (policies: string[]) => void;
}

const hasSameMembers = (a: string[], b: string[]): boolean =>
  a.every((name) => b.includes(name)) && b.every((name) => a.includes(name));

/** Renders a field for a list of policy names, with existing policies as clickable suggestions. */
export function PolicyField({ value, onValueChange, ...rest }: Props): JSX.Element {
  const existing = useQuery(() => nullIfDenied(listKeys("sys/policies/acl")), []).value ?? [];
  const [initial] = useState(value);
  const [typed, setTyped] = useState({ text: "", policies: [] as string[] });
  const text = hasSameMembers(typed.policies, value) ? typed.text : value.join(", ");
  const setText = (text: string): void => {
    const policies = parseNameList(text, [...existing, ...initial, ...value]);
    setTyped({ text, policies });
    onValueChange(policies);
  };
  const lastWord = /[^\s,]*$/.exec(text)?.[0] ?? "";
  const isPartialName = value.includes(lastWord) && ![...existing, ...initial].includes(lastWord);
  const suggestions = existing.filter(
    (policy) => !["root", "default", ...value].includes(policy) && (!isPartialName || policy.includes(lastWord)),
  );
  const add = (name: string): void =>
    setText([...value.filter((other) => !isPartialName || other !== lastWord), name].join(", "));
  return (
    <>
      <Field label="Policies" value={text} onValueChange={setText} {...rest} />
      {suggestions.length ? (
        <div class="buttons suggestions">
          {suggestions.slice(0, MAX_SUGGESTIONS).map((policy) => (
            <Button key={policy} label={policy} icon={Plus} onClick={() => add(policy)} />
          ))}
        </div>
      ) : null}
    </>
  );
}

import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { listKeys, nullIfDenied } from "../api";
import { parseNameList } from "../format";
import { Button } from "./button";
import { Field, type FieldProps } from "./field";
import { useQuery } from "./use-query";

const MAX_SUGGESTIONS = 12;

interface Props extends Omit<FieldProps, "label"> {
  value: string;
  onValueChange: (text: string) => void;
}

/** Renders a field for a list of policy names, with existing policies as clickable suggestions. */
export function PolicyField({ value, onValueChange, ...rest }: Props): JSX.Element {
  const existing = useQuery(() => nullIfDenied(listKeys("sys/policies/acl")), []).value ?? [];
  const selected = parseNameList(value, existing);
  const lastWord = /[^\s,]*$/.exec(value)?.[0] ?? "";
  const isPartialName = Boolean(lastWord) && !existing.includes(lastWord);
  const suggestions = existing.filter(
    (policy) => !["root", "default", ...selected].includes(policy) && (!isPartialName || policy.includes(lastWord)),
  );
  const add = (name: string): void =>
    onValueChange([...(isPartialName ? selected.slice(0, -1) : selected), name].join(", "));
  return (
    <>
      <Field label="Policies" value={value} onValueChange={onValueChange} {...rest} />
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

import { Fingerprint } from "lucide-preact";
import type { JSX } from "preact";
import { Checkbox } from "../components/checkbox";
import { ListItem } from "../components/list-item";
import { formatTimeAgo } from "../format";
import type { PasskeySummary } from "./api";

export const describeUse = ({ creation_time: created, last_use_time: used }: PasskeySummary): string =>
  `Added ${formatTimeAgo(created)}, ${used ? `last used ${formatTimeAgo(used)}` : "never used"}`;

/** Lists passkeys that are, or would become, a second factor. */
export function ExistingPasskeys({ passkeys }: { passkeys: PasskeySummary[] }): JSX.Element {
  return (
    <>
      <p>These passkeys count as a second factor. Anyone who knew the password could have added one.</p>
      <ul class="list wrapped">
        {passkeys.map((passkey) => (
          <ListItem key={passkey.id} icon={Fingerprint} name={passkey.name} subtitle={describeUse(passkey)} />
        ))}
      </ul>
    </>
  );
}

/** Lists passkeys, with a checkbox to remove them. */
export function PasskeyRemoval(props: {
  passkeys: PasskeySummary[];
  label?: string;
  checked: boolean;
  onChange: (checked: boolean) => void;
}): JSX.Element {
  const { passkeys, label = "Remove these passkeys", ...checkbox } = props;
  return (
    <>
      <ExistingPasskeys passkeys={passkeys} />
      <Checkbox label={label} {...checkbox} />
    </>
  );
}

import type { JSX } from "preact";
import { nullOnStatus } from "../api";
import { useQuery } from "../components/use-query";
import { WarningList } from "../components/warning-list";

interface Props {
  /** Makes the request as a dry run. A rejection is shown when the form is submitted. */
  dryRun: () => Promise<string[]>;
  /** The values on which the request depends. */
  inputs: unknown[];
}

/** Shows the server's warnings about a change of grants before it is made, such as that it reduces access. */
export function GrantWarnings({ dryRun, inputs }: Props): JSX.Element {
  // eslint-disable-next-line react-hooks/exhaustive-deps -- `inputs` stands for the function, which every render replaces.
  const warnings = useQuery(() => nullOnStatus(dryRun(), 400, 403, 404), [inputs]).value ?? [];
  return <WarningList warnings={warnings} />;
}

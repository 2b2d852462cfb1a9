import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";

// The browser cannot know the server's addresses, and they can change. Other machines in the private networks are
// allowed by default, so listing these adds only the server itself. fd00::/8 would also add cloud metadata services.
const OWN_MACHINE = ["127.0.0.0/8", "::1/128", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];

/** Return the edited `allowed_addresses` of an ACME server, and the fields that edit them. */
export function useAllowedAddresses(saved: string[]): [string[], JSX.Element] {
  const [allowsOwn, setAllowsOwn] = useState(OWN_MACHINE.every((network) => saved.includes(network)));
  const own = allowsOwn ? OWN_MACHINE : [];
  const [others, setOthers] = useState(saved.filter((network) => !own.includes(network)).join(", "));
  return [
    [...new Set([...own, ...others.split(/[\s,]+/).filter(Boolean)])],
    <>
      <Checkbox label="Allow clients on the same machine as Caveau" checked={allowsOwn} onChange={setAllowsOwn} />
      <p class="quiet">
        Caveau checks a name by connecting to it. It does not connect to its own machine unless you allow this, because
        anyone who can reach Caveau could then send requests to that machine's ports 80 and 443.
      </p>
      <Field
        label="Other allowed addresses"
        hint="Optional IP addresses or CIDR blocks, such as a client's Tailscale address. Other machines in your private network need no entry."
        value={others}
        onValueChange={setOthers}
      />
    </>,
  ];
}

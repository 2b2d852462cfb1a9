import type { JSX } from "preact";
import { get, post } from "../api";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { useDraft } from "../components/use-draft";

// The browser cannot know the server's addresses, and they can change. Other machines in the private networks are
// allowed by default, so listing these adds only the server itself. fd00::/8 would also add cloud metadata services.
const OWN_MACHINE = ["127.0.0.0/8", "::1/128", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];

function toFields(addresses: string[]): { allowsOwn: boolean; others: string } {
  const allowsOwn = OWN_MACHINE.every((network) => addresses.includes(network));
  const others = allowsOwn ? addresses.filter((network) => !OWN_MACHINE.includes(network)) : addresses;
  return { allowsOwn, others: others.join(", ") };
}

/** Return a function that saves the edited `allowed_addresses` of the ACME settings at `path`, and their fields. */
export function useAllowedAddresses(path: string, saved: string[]): [() => Promise<void>, JSX.Element] {
  const draft = useDraft(toFields(saved), {
    read: async () => toFields((await get<{ allowed_addresses: string[] }>(path)).allowed_addresses),
    write: (_, { allowsOwn, others }) => {
      const addresses = [...(allowsOwn ? OWN_MACHINE : []), ...others.split(/[\s,]+/).filter(Boolean)];
      return post(path, { allowed_addresses: [...new Set(addresses)] });
    },
  });
  return [
    draft.save,
    <>
      <Checkbox
        label="Allow clients on the same machine as Caveau"
        checked={draft.values.allowsOwn}
        onChange={(allowsOwn) => draft.set("allowsOwn", allowsOwn)}
      />
      <p class="quiet">
        Caveau checks a name by connecting to it. It does not connect to its own machine unless you allow this, because
        anyone who can reach Caveau could then send requests to that machine's ports 80 and 443.
      </p>
      <Field
        label="Other allowed addresses"
        hint="Optional IP addresses or CIDR blocks, such as a client's Tailscale address. Other machines in your private network need no entry."
        {...draft.bind("others")}
      />
    </>,
  ];
}

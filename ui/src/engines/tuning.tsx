import type { JSX } from "preact";
import { get, post } from "../api";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { SaveForm } from "../components/save-form";
import { useDraft } from "../components/use-draft";
import type { MountKind } from "./mounts";
import { formatTtl } from "./ttl";

export interface TuneConfig {
  description: string;
  default_lease_ttl: number;
  max_lease_ttl: number;
  listing_visibility?: string;
  options?: Record<string, string> | null;
}

const toFields = (config: TuneConfig) => ({
  description: config.description,
  default_lease_ttl: formatTtl(config.default_lease_ttl),
  max_lease_ttl: formatTtl(config.max_lease_ttl),
  listing_visibility: config.listing_visibility === "unauth" ? "unauth" : "",
  usesProfile: config.options?.use_provider_profile === "true",
});

const TYPES_WITH_PROFILE = ["ldap", "oidc", "jwt"];

/** Renders the form that tunes a mount's description, TTLs and listing visibility. */
export function TuneForm(props: { path: string; config: TuneConfig; kind: MountKind; type: string }): JSX.Element {
  const { path, config, kind, type } = props;
  const draft = useDraft(toFields(config), {
    read: async () => toFields(await get<TuneConfig>(path)),
    write: ({ usesProfile, ...changes }) =>
      post(path, {
        ...changes,
        ...(usesProfile === undefined ? {} : { options: { use_provider_profile: String(usesProfile) } }),
        ...(changes.default_lease_ttl === "" ? { default_lease_ttl: "system" } : {}),
        ...(changes.max_lease_ttl === "" ? { max_lease_ttl: "system" } : {}),
      }),
  });
  const leaseNoun = kind === "auth" ? "tokens" : "leases";
  return (
    <section>
      <h2>Settings</h2>
      <SaveForm action={draft.save}>
        <Field label="Description" {...draft.bind("description")} />
        <Field
          label={`Default TTL of ${leaseNoun}`}
          {...draft.bind("default_lease_ttl")}
          hint="For example, 30m, 8h or 7d. Clear a TTL to use the server's setting."
        />
        <Field label={`Maximum TTL of ${leaseNoun}`} {...draft.bind("max_lease_ttl")} />
        {kind === "auth" ? (
          <Checkbox
            label="Show this method on the login page"
            checked={draft.values.listing_visibility === "unauth"}
            onChange={(isListed) => draft.set("listing_visibility", isListed ? "unauth" : "")}
          />
        ) : null}
        {kind === "auth" && TYPES_WITH_PROFILE.includes(type) ? (
          <Checkbox
            label="Give new users their name and email address from the provider"
            checked={draft.values.usesProfile}
            onChange={(usesProfile) => draft.set("usesProfile", usesProfile)}
          />
        ) : null}
      </SaveForm>
    </section>
  );
}

import type { JSX } from "preact";
import { abandonUnsavedChanges, routeHref } from "../router";

/** The guide that creates a CA for one domain is `#/new-authority/DOMAIN`. */
export const NEW_AUTHORITY_ROUTE = "new-authority";

/** Explains that a CA's name constraints exclude a domain, and offers a second CA, because they cannot be changed. */
export function ForbiddenDomainNotice({ domain, permitted }: { domain: string; permitted: string[] }): JSX.Element {
  return (
    <div role="alert">
      <p>
        <strong>This CA cannot issue certificates for {domain}.</strong> To protect the devices that trust it, the CA is
        restricted to names that end in {permitted.join(", ")}. Use one of these, or create a second CA, which you then
        also install on your devices.
      </p>
      <p>
        <a class="button" href={routeHref(NEW_AUTHORITY_ROUTE, domain)} onClick={abandonUnsavedChanges}>
          Create a CA for {domain}
        </a>
      </p>
    </div>
  );
}

import { ChevronRight } from "lucide-preact";
import type { JSX } from "preact";

/** Renders links to the parent pages, given as pairs of href and title. */
export function Breadcrumbs({ links }: { links: [string, string][] }): JSX.Element {
  return (
    <nav aria-label="Breadcrumbs" class="crumbs">
      {links.map(([href, title], index) => (
        <>
          {index ? <ChevronRight /> : null}
          <a key={href} href={href}>
            {title}
          </a>
        </>
      ))}
    </nav>
  );
}

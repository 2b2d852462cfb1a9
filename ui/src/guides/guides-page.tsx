import { ListChecks } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { EmptyState } from "../components/empty-state";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { routeHref } from "../router";
import { GUIDES_ROUTE } from "./guide";
import { GUIDES } from "./guides";
import "./guides.css";

/** Lists the guides that the token has the permissions for. */
export function GuidesPage(): JSX.Element {
  const query = useQuery(async () => {
    const may = await fetchCapabilities(...GUIDES.map(({ capabilityPath }) => capabilityPath));
    return GUIDES.filter(({ capabilityPath }) => may(capabilityPath, "update"));
  }, []);
  return (
    <>
      <PageTitle text="Guided setup" description="Each guide leads you through one task in a few steps." />
      <QueryResult query={query}>
        {(guides) =>
          guides.length ? (
            <div class="cards">
              {guides.map(({ name, title, description, icon: Icon, page }) => (
                <a
                  key={name}
                  class="card guide"
                  href={typeof page === "string" ? routeHref(page) : routeHref(GUIDES_ROUTE, name)}
                >
                  <Icon />
                  <strong>{title}</strong>
                  <span class="quiet">{description}</span>
                </a>
              ))}
            </div>
          ) : (
            <EmptyState
              icon={ListChecks}
              title="You do not have access to any guide"
              text="The guides change the server's configuration. Ask an administrator."
            />
          )
        }
      </QueryResult>
    </>
  );
}

/** Renders the guide with the name `path` below its title, or the list of guides if there is no such guide. */
export function GuidePage({ path }: { path: string }): JSX.Element {
  const guide = GUIDES.find(({ name }) => name === path);
  if (!guide || typeof guide.page === "string") return <GuidesPage />;
  return (
    <>
      <Breadcrumbs links={[[routeHref(GUIDES_ROUTE), "Guided setup"]]} />
      <PageTitle text={guide.title} description={guide.description} />
      <guide.page />
    </>
  );
}

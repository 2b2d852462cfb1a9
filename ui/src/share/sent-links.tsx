import { Link } from "lucide-preact";
import type { JSX } from "preact";
import { Card } from "../components/card";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { showToast } from "../components/toast";
import { type Query, usePolling, useQuery } from "../components/use-query";
import { formatDateTime } from "../format";
import { describeRevocation, LinkStateBadge, POLL_INTERVAL_SECONDS } from "./link";
import { listSentLinks, revokeSentLink, type SentLink } from "./one-time-link";

const UNNAMED = "Text";

export function useSentLinks(): Query<SentLink[] | null> {
  const query = useQuery(listSentLinks, []);
  usePolling(query.reload, POLL_INTERVAL_SECONDS);
  return query;
}

/** Lists the user's one-time links with their status, and offers to revoke the unopened ones. */
export function SentLinksCard({ query }: { query: Query<SentLink[] | null> }): JSX.Element {
  const revoke = async (accessor: string): Promise<void> => {
    showToast(describeRevocation(await revokeSentLink(accessor)));
    query.reload();
  };
  const renderLink = ({ accessor, name, status, creation_time: created, expire_time: expires }: SentLink) => (
    <ListItem
      key={accessor}
      icon={Link}
      name={name || UNNAMED}
      isTranslatable={!name}
      subtitle={`Created ${formatDateTime(created)}${status === "unopened" ? `, expires ${formatDateTime(expires)}` : ""}`}
    >
      <LinkStateBadge state={status} />
      {status === "unopened" ? <Form submitLabel="Revoke" secondary action={() => revoke(accessor)} /> : null}
    </ListItem>
  );
  return (
    <Card title="Sent links">
      <QueryResult query={query}>
        {(links) =>
          links ? (
            <>
              <SearchableList items={links} label="Search links" textOf={({ name }) => name || UNNAMED}>
                {(shown) => <ul class="list wrapped">{shown.map(renderLink)}</ul>}
              </SearchableList>
              <p class="quiet">Your last 100 links are listed here until a week after they expire.</p>
            </>
          ) : (
            <p class="quiet">You do not have permission to list your links.</p>
          )
        }
      </QueryResult>
    </Card>
  );
}

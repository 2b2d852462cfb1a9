import { BadgeCheck, KeyRound, type LucideIcon, Ticket } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, nullIfDenied } from "../api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { listMounts } from "../engines/mounts";
import { formatDateTime, formatDuration, secondsUntil } from "../format";
import { dueForRenewal, listCertificates } from "../pki/certificates-api";
import { routeHref } from "../router";
import { EXPIRES_KEY } from "../secrets/custom-metadata";
import { searchSecrets } from "../secrets/search-api";
import { session } from "../session";

const DAY_SECONDS = 86_400;
const WEEK_SECONDS = 7 * DAY_SECONDS;

const LOOKAHEAD_DAYS = 60;
const MAX_ITEMS = 6;
const ICONS: Record<string, LucideIcon> = { Certificate: BadgeCheck, Secret: KeyRound };

interface ExpiringItem {
  name: string;
  kind: string;
  expiresAt: string;
  href: string;
}

/** List the certificates of all PKI mounts that are due for renewal. */
async function expiringCertificates(): Promise<ExpiringItem[]> {
  const byMount = await Promise.all(
    (await listMounts("secret", "pki")).map(({ path }) => nullIfDenied(listCertificates(path))),
  );
  return dueForRenewal(byMount.flatMap((certificates) => certificates ?? [])).map(({ name, notAfter }) => ({
    name,
    kind: "Certificate",
    expiresAt: notAfter,
    href: routeHref("certificates"),
  }));
}

/** Return the session's token if it was pasted and expires within a week. Login tokens are renewed automatically. */
async function expiringToken(): Promise<ExpiringItem[]> {
  const token = session.hasPastedToken
    ? await nullIfDenied(get<{ expire_time: string | null }>("auth/token/lookup-self"))
    : null;
  return token?.expire_time && secondsUntil(token.expire_time) < WEEK_SECONDS
    ? [
        {
          name: "Your token",
          kind: "You will need to log in again",
          expiresAt: token.expire_time,
          href: routeHref("account"),
        },
      ]
    : [];
}

/** List the secrets whose `expires` metadata is within LOOKAHEAD_DAYS. */
async function expiringSecrets(): Promise<ExpiringItem[]> {
  const hits = await searchSecrets({ expires_within: LOOKAHEAD_DAYS * DAY_SECONDS });
  return hits.map(({ path, notes }) => ({
    name: path,
    kind: "Secret",
    expiresAt: notes[EXPIRES_KEY] ?? "",
    href: routeHref("secrets", path),
  }));
}

/** Lists the certificates, secrets and token that expire soonest, if there are any. */
export function ExpiringCard(): JSX.Element | null {
  const [showAll, setShowAll] = useState(false);
  const query = useQuery(async () => {
    const items = (await Promise.all([expiringCertificates(), expiringSecrets(), expiringToken()])).flat();
    return items
      .filter((item) => secondsUntil(item.expiresAt) < LOOKAHEAD_DAYS * DAY_SECONDS)
      .sort((a, b) => a.expiresAt.localeCompare(b.expiresAt));
  }, []);
  if (!query.error && !query.value?.length) return null;
  return (
    <Card title="Expiring soon">
      <QueryResult query={query}>
        {(items) => (
          <ul class="list">
            {(showAll ? items : items.slice(0, MAX_ITEMS)).map(({ name, kind, expiresAt, href }) => (
              <ListItem
                key={kind + name + expiresAt}
                icon={ICONS[kind] ?? Ticket}
                name={name}
                isTranslatable={!ICONS[kind]}
                subtitle={`${kind}, ${formatDateTime(expiresAt)}`}
                href={href}
              >
                {secondsUntil(expiresAt) > 0 ? (
                  <Badge kind={secondsUntil(expiresAt) < WEEK_SECONDS ? "soon" : undefined}>
                    {formatDuration(secondsUntil(expiresAt))}
                  </Badge>
                ) : (
                  <Badge kind="bad">expired</Badge>
                )}
              </ListItem>
            ))}
          </ul>
        )}
      </QueryResult>
      {!showAll && query.value && query.value.length > MAX_ITEMS ? (
        <Button label={`Show all ${query.value.length}`} onClick={() => setShowAll(true)} />
      ) : null}
    </Card>
  );
}

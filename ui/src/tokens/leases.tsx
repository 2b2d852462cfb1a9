import { ChevronRight, Folder } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, listWithInfo, post } from "../api";
import { type CapabilityCheck, fetchCapabilities } from "../capabilities";
import { ConfirmButton } from "../components/confirm-button";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";

const RENEW_PATH = "sys/leases/renew";
const REVOKE_PATH = "sys/leases/revoke";

interface RowProps {
  id: string;
  /** The name of the credential in the other system, if the server knows it. */
  account?: string;
  may: CapabilityCheck;
}

/** Renders a lease's expiry, with buttons to renew and revoke it. */
function LeaseRow({ id, account, may }: RowProps): JSX.Element {
  const query = useQuery(
    () => post<{ expire_time: string | null; renewable: boolean }>("sys/leases/lookup", { lease_id: id }),
    [id],
  );
  const renew = async (): Promise<void> => {
    await post(RENEW_PATH, { lease_id: id });
  };
  return (
    <>
      <code class="about">{account ? `${account} (${id.split("/").pop()})` : id.split("/").pop()}</code>
      <QueryResult query={query}>
        {(lease) => (
          <>
            <small class="quiet">
              {lease.expire_time ? (
                <>
                  expires <RelativeTime time={lease.expire_time} />
                </>
              ) : (
                "never expires"
              )}
            </small>
            {lease.renewable && may(RENEW_PATH, "update") ? (
              <Form submitLabel="Renew" secondary action={renew} />
            ) : null}
            {may(REVOKE_PATH, "update") ? (
              <ConfirmButton
                label="Revoke"
                question="Revoke this lease? Its credentials will stop working."
                action={() => post(REVOKE_PATH, { lease_id: id })}
              />
            ) : null}
          </>
        )}
      </QueryResult>
    </>
  );
}

/** Browses the leases by path prefix, with actions to renew and revoke them. */
export function LeaseBrowser(): JSX.Element {
  const [folder, setFolder] = useState("");
  const query = useQuery(
    async () => ({
      listing: await listWithInfo<{ account: string }>(
        `sys/leases/lookup/${encodePath(folder)}`,
        "list=true&accounts=true",
      ),
      may: await fetchCapabilities(RENEW_PATH, REVOKE_PATH),
    }),
    [folder],
  );
  const parent = folder.replace(/[^/]+\/$/, "");
  return (
    <section>
      <h2>Leases</h2>
      <p>
        {folder ? (
          <>
            <button onClick={() => setFolder(parent)}>Back</button> <code>{folder}</code>
          </>
        ) : (
          <span class="quiet">
            Leases track dynamic secrets, such as database credentials, that are valid for a limited time.
          </span>
        )}
      </p>
      <QueryResult query={query}>
        {({ listing: { keys: names, key_info: info }, may }) =>
          names.length ? (
            <SearchableList
              items={names}
              label="Search leases"
              textOf={(name) => `${name} ${info?.[name]?.account ?? ""}`}
            >
              {(matches) => (
                <ul class="list wrapped">
                  {matches.map((name) => (
                    <li class="item" key={folder + name}>
                      {name.endsWith("/") ? (
                        <button type="button" class="whole" onClick={() => setFolder(folder + name)}>
                          <Folder />
                          <span class="names">
                            <strong>{name.slice(0, -1)}</strong>
                          </span>
                          <ChevronRight />
                        </button>
                      ) : (
                        <LeaseRow id={folder + name} account={info?.[name]?.account} may={may} />
                      )}
                    </li>
                  ))}
                </ul>
              )}
            </SearchableList>
          ) : (
            <p class="quiet">There are no leases.</p>
          )
        }
      </QueryResult>
    </section>
  );
}

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Brand } from "../components/brand";
import { DescriptionList } from "../components/description-list";
import { Form } from "../components/form";
import { MaskedValue } from "../components/masked-value";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { formatDateTime } from "../format";
import { useUnsavedChangesWarning } from "../router";
import { formatValue } from "../secrets/diff";
import { isNonSensitive, sortedEntries } from "../secrets/value-kinds";
import { fetchLinkState, parseOneTimeLink, unwrapLink } from "./one-time-link";

/** Renders the public page on which a recipient opens a one-time link. `path` is `TOKEN/EXPIRY`. */
export function OpenLinkPage({ path }: { path: string }): JSX.Element {
  const link = parseOneTimeLink(path);
  const [secret, setSecret] = useState<Data | null>(null);
  const state = useQuery(() => fetchLinkState(link), [path]);
  const reveal = async (): Promise<void> => {
    const unwrapped = await unwrapLink(link);
    if (unwrapped) setSecret(unwrapped);
    else state.reload();
  };
  return (
    <main class="narrow" id="content" tabIndex={-1}>
      <Brand />
      {secret ? (
        <RevealedSecret values={secret} />
      ) : (
        <QueryResult query={state}>
          {(linkState) =>
            linkState === "unopened" ? (
              <>
                <PageTitle text="Somebody shares a secret with you" />
                <p>You can open it only once. Have a place ready where you can keep it.</p>
                <Form submitLabel="Open it" action={reveal} />
              </>
            ) : linkState === "opened" ? (
              <>
                <PageTitle text="This link was opened already" />
                <p>
                  Each link works once. <strong>If it was not you, tell the sender at once</strong>: somebody else has
                  seen the secret, so it has to be changed.
                </p>
              </>
            ) : (
              <>
                <PageTitle text="This link has expired" />
                <p>
                  It ended at {formatDateTime(new Date(link.expiresAt * 1000))}. Nobody can open it any more. Ask the
                  sender for a new one.
                </p>
              </>
            )
          }
        </QueryResult>
      )}
    </main>
  );
}

function RevealedSecret({ values }: { values: Data }): JSX.Element {
  useUnsavedChangesWarning(true, "Have you kept the secret? It is gone when you leave."); // phones reload pages readily
  return (
    <>
      <PageTitle text="Your secret" />
      <p>Keep it now: it is gone when you leave this page.</p>
      <DescriptionList
        items={sortedEntries(values).map(([name, value]) => [
          name,
          <MaskedValue
            value={formatValue(value)}
            label={name}
            alwaysVisible={isNonSensitive(name, formatValue(value))}
          />,
        ])}
      />
    </>
  );
}

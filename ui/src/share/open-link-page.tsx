import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Brand } from "../components/brand";
import { DescriptionList } from "../components/description-list";
import { Form } from "../components/form";
import { MaskedValue } from "../components/masked-value";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useShownOnce } from "../components/shown-once";
import { useQuery } from "../components/use-query";
import { formatValue } from "../secrets/diff";
import { isNonSensitive, sortedEntries } from "../secrets/value-kinds";
import { verbatim } from "../translation";
import { fetchLinkState, parseOneTimeLink, unwrapLink } from "./one-time-link";

/** Renders the public page on which a recipient opens a one-time link. `path` is `TOKEN/EXPIRY`. */
export function OpenLinkPage({ path }: { path: string }): JSX.Element {
  const link = parseOneTimeLink(path);
  const [secret, setSecret] = useState<Data | null>(null);
  const state = useQuery(() => fetchLinkState(link), [link]);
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
                <PageTitle text="Someone has shared a secret with you" />
                <p>You can view this secret only once. Be ready to save it somewhere safe.</p>
                <Form submitLabel="View secret" action={reveal} />
              </>
            ) : linkState === "opened" ? (
              <>
                <PageTitle text="This link has already been used" />
                <p>
                  Each link works only once. <strong>If you did not open it, tell the sender immediately.</strong>{" "}
                  Someone else may have seen the secret, so it should be changed.
                </p>
              </>
            ) : linkState === "revoked" ? (
              <>
                <PageTitle text="This link has been revoked" />
                <p>It was revoked before anyone opened it. Ask the sender for a new one.</p>
              </>
            ) : linkState === "expired" ? (
              <>
                <PageTitle text="This link has expired" />
                <p>It expired before anyone opened it. Ask the sender for a new one.</p>
              </>
            ) : (
              <>
                <PageTitle text="This link does not work" />
                <p>
                  It is incomplete, or no longer valid. Check that you have copied the whole link, or ask the sender for
                  a new one.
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
  useShownOnce("Have you saved the secret? You cannot view it again after you leave."); // phones reload pages readily
  return (
    <>
      <PageTitle text="Your secret" />
      <p>Save the secret now. It will no longer be available after you leave this page.</p>
      <DescriptionList
        items={sortedEntries(values).map(([name, value]) => [
          verbatim(name),
          <MaskedValue
            value={formatValue(value)}
            label={verbatim(name)}
            alwaysVisible={isNonSensitive(name, formatValue(value))}
          />,
        ])}
      />
    </>
  );
}

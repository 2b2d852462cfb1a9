import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, get, listKeys } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Field } from "../components/field";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { PolicyEditor, type StoredPolicy } from "./editor";
import { PolicyHolders } from "./holders";
import { PolicySummary } from "./policy-summary";
import { takeRuleHighlight } from "./rule-highlight";

/** Shows a policy in the editor, or read-only without the update capability. `path` is the policy name. */
export function PolicyPage({ path: rawName }: { path: string }): JSX.Element {
  const name = rawName.trim().toLowerCase(); // like the server, or a new "Admin" would overwrite "admin"
  const path = `sys/policies/acl/${name}`;
  const policy = useQuery(async () => {
    const exists = (await listKeys("sys/policies/acl")).includes(name);
    return {
      stored: exists ? await get<StoredPolicy>(encodePath(path)) : null,
      may: await fetchCapabilities(path),
    };
  }, [name, path]);
  return (
    <>
      <Breadcrumbs links={[["#/policies", "Policies"]]} />
      <PageTitle text={verbatim(name)} />
      <QueryResult query={policy}>
        {({ stored, may }) =>
          may(path, "update") ? (
            <PolicyEditor name={name} stored={stored} mayDelete={may(path, "delete") && name !== "default"} />
          ) : !stored ? (
            <p>This policy does not exist, and you do not have permission to create it.</p>
          ) : (
            <>
              <ReadOnlyPolicy name={name} text={stored.policy} />
              <PolicyHolders policy={name} />
            </>
          )
        }
      </QueryResult>
    </>
  );
}

function ReadOnlyPolicy({ name, text }: { name: string; text: string }): JSX.Element {
  const [selection] = useState(() => takeRuleHighlight(text));
  return (
    <>
      <Field
        label="Rules"
        multiline
        size={16}
        readOnly
        initialSelection={selection}
        value={text}
        onValueChange={() => undefined}
      />
      <PolicySummary name={name} text={text} />
    </>
  );
}

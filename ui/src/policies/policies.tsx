import { Plus, ScrollText } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { listKeys } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Button } from "../components/button";
import { Dialog } from "../components/dialog";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { VirtualList } from "../components/virtual-list";
import { navigate, routeHref } from "../router";
import { PolicyTester } from "./tester";

const NEW_POLICY_PATH = "sys/policies/acl/new";
const EXPLAIN_PATH = "sys/internal/acl/explain";

const BUILT_IN_DESCRIPTIONS: Record<string, string> = {
  root: "Allows everything and cannot be changed",
  default: "Attached to all tokens by default",
};

export function PoliciesPage(): JSX.Element {
  const [adding, setAdding] = useState(false);
  const [name, setName] = useState("");
  const query = useQuery(
    async () => ({
      names: await listKeys("sys/policies/acl"),
      may: await fetchCapabilities(NEW_POLICY_PATH, EXPLAIN_PATH),
    }),
    [],
  );
  const close = (): void => setAdding(false);
  const openEditor = async (): Promise<void> => {
    const storedName = name.toLowerCase().replace(/^\s+|[\s/]+$/g, "");
    if (query.value?.names.includes(storedName)) throw new Error("This name is already taken. Choose another one.");
    navigate("policies", storedName);
  };
  return (
    <>
      <PageTitle text="Policies" description="Policies define what users and applications are allowed to do.">
        {query.value?.may(NEW_POLICY_PATH, "update") ? (
          <Button label="New policy" icon={Plus} kind="main" onClick={() => setAdding(true)} />
        ) : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ names, may }) => (
          <div class="sides wide">
            <div>
              <SearchableList label="Search policies" items={names} textOf={(policy) => policy}>
                {(matches) => (
                  <VirtualList label="Policies" items={matches}>
                    {(policy, attributes) => (
                      <ListItem
                        {...attributes}
                        icon={ScrollText}
                        name={policy}
                        subtitle={BUILT_IN_DESCRIPTIONS[policy]}
                        href={policy === "root" ? undefined : routeHref("policies", policy)}
                      />
                    )}
                  </VirtualList>
                )}
              </SearchableList>
            </div>
            {may(EXPLAIN_PATH, "update", "sudo") ? <PolicyTester /> : null}
          </div>
        )}
      </QueryResult>
      {adding ? (
        <Dialog title="New policy" onClose={close}>
          <Form action={openEditor} submitLabel="Next" onCancel={close}>
            <Field
              label="Name"
              required
              pattern=".*[^\s\/].*"
              title="Enter a name."
              autofocus
              value={name}
              onValueChange={setName}
            />
          </Form>
        </Dialog>
      ) : null}
    </>
  );
}

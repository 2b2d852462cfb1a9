import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { AclExplanation } from "../components/acl-explanation";
import { Card } from "../components/card";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { isSameValue } from "../components/same-value";
import { Select } from "../components/select";
import { Table } from "../components/table";
import { useRefreshListener } from "../components/use-query";
import type { AclDecision } from "../denials";

const OPERATIONS = ["read", "create", "update", "patch", "delete", "list", "scan"].map((name) => [name, name] as const);

interface Result {
  /** The token, operation and path that were tested. */
  input: string[];
  decision: AclDecision;
  suggestedPath?: string;
}

/** Renders a form that tests whether a token may perform an operation on a path, and shows the deciding rule. */
export function PolicyTester(): JSX.Element {
  const [token, setToken] = useState("");
  const [path, setPath] = useState("");
  const [operation, setOperation] = useState("read");
  const [lastResult, setResult] = useState<Result | null>(null);
  useRefreshListener(() => setResult(null));
  const result = isSameValue(lastResult?.input, [token, operation, path]) ? lastResult : null;
  const test = async (path: string): Promise<void> => {
    setResult(null);
    const credential = token.trim();
    const subject = /^(hv[sb]|[sb])\./.test(credential) ? { token: credential } : { accessor: credential };
    const decision = await post<AclDecision & { suggested_path?: string }>("sys/internal/acl/explain", {
      ...subject,
      path,
      operation,
    });
    setResult({ input: [token, operation, path], decision, suggestedPath: decision.suggested_path });
  };
  const testSuggestedPath = async (suggested: string): Promise<void> => {
    setPath(suggested);
    await test(suggested);
  };
  return (
    <Card title="Test a token's permissions">
      <Form action={() => test(path)} submitLabel="Test" secondary>
        <Field label="Token or accessor" type="password" required value={token} onValueChange={setToken} />
        <Select label="Operation" value={operation} options={OPERATIONS} onValueChange={setOperation} />
        <Field label="Path" required placeholder="secret/data/my-app/database" value={path} onValueChange={setPath} />
      </Form>
      <div role="status">
        {result?.suggestedPath ? (
          <>
            <p>
              This is a KV version 2 mount, so rules for its secrets need the path <code>{result.suggestedPath}</code>.
            </p>
            <Form submitLabel="Test that path" secondary action={() => testSuggestedPath(result.suggestedPath ?? "")} />
          </>
        ) : null}
        {result ? (
          <>
            <p>
              <AclExplanation decision={result.decision} />
            </p>
            <Table
              headers={["Policy", "Capabilities for this rule"]}
              emptyText=""
              rows={Object.entries(result.decision.policies).map(([name, capabilities]) => [
                name,
                capabilities.join(", "),
              ])}
            />
          </>
        ) : null}
      </div>
    </Card>
  );
}

import { Folder, KeyRound, Plus, X } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Badge } from "../parts/badge";
import { Button } from "../parts/button";
import { Card } from "../parts/card";
import { Form } from "../parts/form";
import { Item } from "../parts/item";
import { useLoaded } from "../parts/loaded";
import { Opener } from "../parts/opener";
import { say, sayFailure } from "../parts/toast";
import { link } from "../place";
import { type Kv, kvMounts, toKv } from "../secrets/kv";
import {
  convertPolicies,
  detachPolicy,
  generatedPolicies,
  grantsOf,
  isSecret,
  type Level,
  levelText,
  setGrant,
} from "./access";
import { GrantFields, NOTHING, toGrant, type Wished } from "./grant-fields";
import { GrantWarnings } from "./grant-warnings";

const FLAGS: Record<string, string> = {
  wildcard: "contains a wildcard",
  extra_rules: "has extra rules",
  expires: "expires",
  invalid_path: "invalid path",
};

interface Props {
  /** The API path of the entity or group. */
  path: string;
  policies: string[];
  changed: () => void;
}

/** The grants of a person or group, and the policies that earlier releases generated for the same purpose. */
export function Grants({ path, policies, changed }: Props): JSX.Element | null {
  const loaded = useLoaded(async () => {
    const [mounts, grants, generated] = await Promise.all([kvMounts(), grantsOf(path), generatedPolicies(path)]);
    return { kvs: mounts.map(toKv), grants: Object.entries(grants), generated: Object.entries(generated) };
  }, [path, policies.join()]);
  if (!loaded.value?.kvs.length) return null;
  const { kvs, grants, generated } = loaded.value;
  const done = (warnings: string[]): void => {
    if (warnings.length) say(warnings.join(" "));
    loaded.reload();
    changed();
  };
  return (
    <Card
      title="What they may see"
      actions={
        <Opener label="Let them see more" icon={Plus}>
          {(close) => <AddGrant path={path} kvs={kvs} done={done} close={close} />}
        </Opener>
      }
    >
      {grants.length || generated.length ? (
        <ul class="list">
          {grants.map(([place, level]) => (
            <Row
              key={place}
              kvs={kvs}
              path={place}
              level={level}
              remove={() => setGrant(path, place, null).then(done)}
            />
          ))}
          {generated.map(([name, { path: place, level, flags }]) => (
            <Row
              key={`policy ${name}`}
              kvs={kvs}
              path={place}
              level={level}
              policy={name}
              flagged={flags.length > 0}
              remove={() => detachPolicy(path, name).then(() => done([]))}
            >
              {flags.map((flag) => (
                <Badge key={flag} kind="bad">
                  {FLAGS[flag] ?? flag}
                </Badge>
              ))}
            </Row>
          ))}
        </ul>
      ) : (
        <p class="quiet">No secrets, unless other policies below allow it.</p>
      )}
      {generated.some(([, { flags }]) => !flags.length) ? <ConvertPolicies path={path} done={done} /> : null}
    </Card>
  );
}

interface RowProps {
  kvs: Kv[];
  path: string;
  level: Level;
  /** The name of the generated policy, if this is not a grant. */
  policy?: string;
  flagged?: boolean;
  remove: () => Promise<void>;
  children?: ComponentChildren;
}

function Row({ kvs, path, level, policy, flagged, remove, children }: RowProps): JSX.Element {
  const what = isSecret(path) ? "this secret" : kvs.some((kv) => kv.path === path) ? "everything" : "this folder";
  const allowed = `May ${levelText(level)} ${what}${policy ? `, through the policy ${policy}` : ""}`;
  return (
    <Item
      icon={isSecret(path) ? KeyRound : Folder}
      name={path.replace(/\/$/, "")}
      facts={flagged ? `Review the policy ${policy}: it may allow more than this path` : allowed}
      to={policy && link("policies", policy)}
    >
      {children}
      <Button
        label={`End the access to ${path}`}
        icon={X}
        iconOnly
        kind="bare"
        onClick={() => void remove().catch(sayFailure)}
      />
    </Item>
  );
}

interface ChangeProps {
  path: string;
  done: (warnings: string[]) => void;
}

function AddGrant({ path, kvs, done, close }: ChangeProps & { kvs: Kv[]; close: () => void }): JSX.Element {
  const [wished, setWished] = useState<Wished>({ ...NOTHING, level: "reader" });
  const send = async (dryRun: boolean): Promise<string[]> => {
    const grant = await toGrant(wished, kvs);
    return grant ? setGrant(path, grant.path, grant.level, dryRun) : [];
  };
  const save = async (): Promise<void> => {
    const warnings = await send(false);
    close();
    done(warnings);
  };
  return (
    <Form action={save} submit="Allow it" cancel={close}>
      <GrantFields kvs={kvs} value={wished} change={setWished} />
      <GrantWarnings dryRun={() => send(true)} inputs={[wished]} />
    </Form>
  );
}

function ConvertPolicies({ path, done }: ChangeProps): JSX.Element {
  const convert = async (close: () => void): Promise<void> => {
    await convertPolicies(path);
    close();
    done([]);
  };
  return (
    <Opener label="Convert policies to grants">
      {(close) => (
        <Form action={() => convert(close)} submit="Convert" cancel={close}>
          <p>An earlier release stored this access as policies. Unlike those, grants follow a folder that is moved.</p>
          <GrantWarnings dryRun={() => convertPolicies(path, true)} inputs={[path]} />
        </Form>
      )}
    </Opener>
  );
}

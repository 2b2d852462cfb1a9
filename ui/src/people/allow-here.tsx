import { Users } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get, listed } from "../api";
import { permissions } from "../may";
import { Choice } from "../parts/choice";
import { Form } from "../parts/form";
import { Loaded, useLoaded } from "../parts/loaded";
import { Opener } from "../parts/opener";
import { say } from "../parts/toast";
import type { Kv } from "../secrets/kv";
import { grantsFor, isSecret, type Level, LEVEL_HINTS, LEVELS, levelText, setGrant } from "./access";
import { GrantWarnings } from "./grant-warnings";
import { called, type Entity, type Group } from "./records";

const NEEDED = ["identity/entity/id/x", "identity/group/id/x", "sys/policies/acl/grant-x"];
const WHO_CAN = "sys/internal/acl/who-can";

interface Props {
  kv: Kv;
  /** Within the mount. The path of a folder ends in a slash. */
  path: string;
}

/** A button that lets a person or a group see a folder or a secret. Only administrators have it. */
export function AllowHere(props: Props): JSX.Element | null {
  const may = useLoaded(() => permissions(...NEEDED), []).value;
  return may && NEEDED.every((path) => may(path, "update")) ? (
    <Opener
      label={`Who may use ${isSecret(props.path) ? "this secret" : "this folder"}?`}
      icon={Users}
      iconOnly
      kind={isSecret(props.path) ? undefined : "bare"}
    >
      {(close) => <Allow {...props} close={close} />}
    </Opener>
  ) : null;
}

/** Everybody who can be allowed something: the path, and the name. */
async function everybody(): Promise<[string, string][]> {
  const [entities, groups] = await Promise.all([
    listed<Entity>("identity/entity/id"),
    listed<Group>("identity/group/id"),
  ]);
  const people = entities.keys.map((id): [string, string] => {
    const each = entities.key_info?.[id];
    return [`identity/entity/id/${id}`, each ? called(each) : id];
  });
  const all = groups.keys.map((id): [string, string] => [
    `identity/group/id/${id}`,
    `${groups.key_info?.[id]?.name ?? id} (group)`,
  ]);
  return [...people, ...all].sort(([, one], [, other]) => one.localeCompare(other));
}

/** The names of those who can read a path. A person has the same name as their login, and is named once.
 * Null if the token may not see that. */
const readers = (path: string): Promise<string[] | null> =>
  get<{ holders: { kind: string; name: string }[] }>(`${WHO_CAN}?${new URLSearchParams({ path })}`).then(
    ({ holders }) => [
      ...new Set(holders.map(({ kind, name }) => (/^entity$|\/users$/.test(kind) ? name : `${name} (${kind})`))),
    ],
    () => null,
  );

function Allow({ kv, path, close }: Props & { close: () => void }): JSX.Element {
  const [who, setWho] = useState("");
  const [level, setLevel] = useState<Level>("reader");
  const found = useLoaded(async () => {
    const example = kv.full("data", isSecret(path) ? path : `${path}x`);
    const [all, now, grants] = await Promise.all([everybody(), readers(example), grantsFor(kv.path + path)]);
    return { all, now, grants };
  }, []);
  return (
    <Loaded of={found}>
      {({ all, now, grants }) => {
        const chosen = who || (all[0]?.[0] ?? "");
        const nameOf = (holder: string): string | undefined => all.find(([each]) => each === holder)?.[1];
        const allow = async (): Promise<void> => {
          const warnings = await setGrant(chosen, kv.path + path, level);
          say([`${nameOf(chosen)} may use ${kv.path}${path} now.`, ...warnings].join(" "));
          close();
        };
        return (
          <>
            {now ? <p>Now, {now.join(", ") || "only administrators"} can read it.</p> : null}
            {grants.length ? (
              <ul>
                {grants.map((grant) => (
                  <li key={grant.id + grant.path}>
                    {nameOf(`identity/${grant.kind}/id/${grant.id}`) ?? grant.name} may {levelText(grant.level)}{" "}
                    <code>{grant.path}</code>
                  </li>
                ))}
              </ul>
            ) : null}
            {all.length ? (
              <Form action={allow} submit="Allow it" cancel={close}>
                <Choice label="Who" value={chosen} options={all} onText={setWho} />
                <Choice label="May" value={level} options={LEVELS} onText={(text) => setLevel(text as Level)} />
                <p class="quiet">{LEVEL_HINTS[level]}</p>
                <GrantWarnings dryRun={() => setGrant(chosen, kv.path + path, level, true)} inputs={[chosen, level]} />
              </Form>
            ) : (
              <p>
                There is nobody else yet. <a href="#/people">Add a person</a>
              </p>
            )}
          </>
        );
      }}
    </Loaded>
  );
}

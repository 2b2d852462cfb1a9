import { AppWindow, Fingerprint, KeyRound, Server, Smartphone, UserPlus } from "lucide-preact";
import type { JSX } from "preact";
import { fetchOwnMfaStatus } from "../account/mfa-api";
import { get, listKeys, listWithInfo, nullOnStatus } from "../api";
import { CLIENTS_PATH } from "../applications/clients-api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { ErrorMessage } from "../components/error-message";
import { ListItem, type ListItemProps } from "../components/list-item";
import { GUIDES_ROUTE } from "../guides/guide";
import { type Entity, isMachine } from "../identity/model";
import { listMachines, MACHINES_ROUTE } from "../machines/machines-api";
import { fetchPasskeyStatus } from "../passkeys/availability";
import { mayConfigurePasskeys } from "../passkeys/setup";
import { routeHref } from "../router";

const SKIPPED_KEY = "caveau-first-steps-skipped";

interface Step {
  item: ListItemProps;
  isOptional: boolean;
  /** Return whether the step is done. The step is omitted if this returns null or the server rejects the check. */
  check: () => Promise<boolean | null>;
}

const STEPS: Step[] = [
  {
    item: {
      icon: KeyRound,
      name: "Import the secrets of a service",
      subtitle: "Start with its .env file.",
      href: routeHref("import"),
    },
    isOptional: true,
    check: async () => (await get<{ keys: string[] }>("sys/search?limit=1")).keys.length > 0,
  },
  {
    item: {
      icon: Server,
      name: "Add your first machine",
      subtitle: "Its services then get their secrets from Caveau.",
      href: routeHref(MACHINES_ROUTE),
    },
    isOptional: true,
    check: async () => (await listMachines()).machines.length > 0,
  },
  {
    item: {
      icon: Fingerprint,
      name: "Allow passkeys",
      subtitle: "Users can then log in with their fingerprint or face.",
      href: routeHref("people"),
    },
    isOptional: true,
    check: async () => ((await mayConfigurePasskeys()) ? (await fetchPasskeyStatus()).enabled : null),
  },
  {
    item: {
      icon: Smartphone,
      name: "Turn on two-factor authentication",
      subtitle: "Without it, anyone who learns your password can read every secret.",
      href: routeHref("account"),
    },
    isOptional: false,
    check: async () => {
      const status = await fetchOwnMfaStatus();
      return status?.available ? status.enabled || Boolean(status.passkey_only) : null;
    },
  },
  {
    item: {
      icon: UserPlus,
      name: "Invite your first user",
      subtitle: "Each person gets their own account.",
      href: routeHref("people"),
    },
    isOptional: true,
    check: async () => {
      const [{ key_info: entities = {} }, token] = await Promise.all([
        listWithInfo<Entity>("identity/entity/id"),
        get<{ entity_id: string }>("auth/token/lookup-self"),
      ]);
      return Object.entries(entities).some(([id, entity]) => id !== token.entity_id && !isMachine(entity));
    },
  },
  {
    item: {
      icon: AppWindow,
      name: "Connect your first application",
      subtitle: "It appears on the dashboard of everyone who may use it.",
      href: routeHref(GUIDES_ROUTE, "application"),
    },
    isOptional: true,
    check: async () => (await listKeys(CLIENTS_PATH)).length > 0,
  },
];

type CheckedStep = Step & { isDone: boolean | null };

/**
 * Return the steps that apply to this administrator. Progress is derived from the server's state. An error is returned,
 * so that it does not hide the server's health.
 */
export function fetchFirstSteps(): Promise<CheckedStep[] | Error> {
  const offered = STEPS.filter(({ isOptional }) => !(isOptional && localStorage.getItem(SKIPPED_KEY)));
  const checked = offered.map(async (step) => ({ ...step, isDone: await nullOnStatus(step.check(), 400, 403, 404) }));
  return Promise.all(checked).then(
    (steps) => steps.filter(({ isDone }) => isDone !== null),
    (error: Error) => error,
  );
}

/** Lists the steps until all of them are done. */
export function FirstStepsCard({
  steps,
  onSkipped,
}: {
  steps: CheckedStep[] | Error;
  onSkipped: () => void;
}): JSX.Element | null {
  if (steps instanceof Error) {
    return (
      <Card title="The first steps could not be loaded">
        <ErrorMessage error={steps} />
      </Card>
    );
  }
  if (steps.every(({ isDone }) => isDone)) return null;
  const skip = (): void => {
    localStorage.setItem(SKIPPED_KEY, "true");
    onSkipped();
  };
  const canSkip = steps.some(({ isOptional, isDone }) => isOptional && !isDone);
  return (
    <Card
      title="First steps"
      actions={canSkip ? <Button label="Skip optional steps" kind="bare" onClick={skip} /> : null}
    >
      <ol class="list first-steps">
        {steps.map(({ item, isDone }) =>
          isDone ? (
            <ListItem key={item.name} isTranslatable icon={item.icon} name={item.name}>
              <Badge kind="good">done</Badge>
            </ListItem>
          ) : (
            <ListItem key={item.name} isTranslatable {...item} />
          ),
        )}
      </ol>
    </Card>
  );
}

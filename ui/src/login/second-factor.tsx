import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { RecoveryCodes } from "../account/recovery-codes";
import { type Answer, ask, isStatus } from "../api";
import { Choice } from "../parts/choice";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { Loaded, useLoaded } from "../parts/loaded";
import { AppKey, type Key } from "../people/app-key";
import { begin, type Factor, type Waiting } from "./waiting";

const title = (factor: Factor): string => factor.name || factor.type;

/** A second factor that was not accepted, with what people can do about it. */
function explained(error: Error, withCode: boolean): Error {
  if (isStatus(error, 400)) return new Error("This login has taken too long. Cancel it, and begin again.");
  if (!isStatus(error, 403)) return error;
  return new Error(
    withCode
      ? "This code was not accepted. Try the next one, in half a minute. Is the clock of your phone right? If you have " +
          "lost the phone, use a recovery code, or ask an administrator to remove your authenticator."
      : "The login was not confirmed. Try again.",
  );
}

interface Props {
  waiting: Waiting;
  cancel: () => void;
  /** Called when the session has begun. */
  done?: () => Promise<void>;
}

interface Enrollment extends Key {
  recovery_codes: string[];
}

/** Generate a key for this login, if it requires an authenticator that the user has not set up yet. */
async function enroll({ constraints, request, namespace }: Waiting): Promise<Enrollment | null> {
  const factor = constraints.flat().find((each) => each.self_enrollment_enabled);
  if (!factor) return null;
  const body = { mfa_request_id: request, mfa_method_id: factor.id };
  return (await ask<Enrollment>("POST", "identity/mfa/login-enrollment", body, { token: "", namespace })).data;
}

/** Asks for the second factor of a login. */
export function SecondFactor({ waiting, cancel, done }: Props): JSX.Element {
  const enrollment = useLoaded(() => enroll(waiting), [waiting.request]);
  /** A completed login, whose session begins when the user has saved the new recovery codes. */
  const [completed, setCompleted] = useState<Answer | null>(null);
  const [recovering, setRecovering] = useState(false);
  const [chosen, setChosen] = useState(() => waiting.constraints.map(([first]) => first?.id ?? ""));
  const [codes, setCodes] = useState<Record<string, string>>({});
  const factors = waiting.constraints.map((any, place) => any.find(({ id }) => id === chosen[place]));
  const finish = async (answer: Answer): Promise<void> => {
    begin(answer, waiting.namespace, waiting);
    await done?.();
  };
  const enrolls = factors.some((factor) => factor?.self_enrollment_enabled);
  const validate = async (): Promise<void> => {
    const payload = factors.flatMap((factor) =>
      factor ? [[factor.id, factor.uses_passcode ? [codes[factor.id]?.trim()] : []]] : [],
    );
    const body = { mfa_request_id: waiting.request, mfa_payload: Object.fromEntries(payload) };
    const { namespace } = waiting;
    const answer = await ask("POST", "sys/mfa/validate", body, { token: "", namespace }).catch((error) => {
      throw explained(
        error as Error,
        factors.some((factor) => factor?.uses_passcode),
      );
    });
    if (enrolls) setCompleted(answer);
    else await finish(answer);
  };
  if (completed && enrollment.value)
    return <RecoveryCodes codes={enrollment.value.recovery_codes} done={() => finish(completed)} />;
  // Phones show only digits for a TOTP code, but a recovery code has letters.
  const recover = { label: "Use a recovery code", action: async () => setRecovering(true) };
  const mayRecover = !recovering && !enrolls && factors.some((factor) => factor?.type === "totp");
  return (
    <Form action={validate} submit="Log in" cancel={cancel} more={mayRecover ? [recover] : []}>
      {enrolls ? (
        <Loaded of={enrollment}>
          {(key) =>
            key ? (
              <>
                <p>
                  This login requires two-factor authentication. Scan this with an authenticator app, or{" "}
                  <a href={key.url}>open it there</a> on this phone.
                </p>
                <AppKey of={key} />
              </>
            ) : null
          }
        </Loaded>
      ) : null}
      {waiting.constraints.map((any, place) => {
        const factor = factors[place];
        return (
          <div key={place}>
            {any.length > 1 ? (
              <Choice
                label="Second factor"
                value={factor?.id ?? ""}
                options={any.map((each) => [each.id, title(each)])}
                onText={(id) => setChosen(chosen.map((before, at) => (at === place ? id : before)))}
              />
            ) : null}
            {factor?.uses_passcode ? (
              <Field
                label={`${recovering && factor.type === "totp" ? "Recovery code" : "Code"} for ${title(factor)}`}
                required
                autofocus={place === 0}
                autocomplete="one-time-code"
                inputMode={recovering ? "text" : "numeric"}
                value={codes[factor.id] ?? ""}
                onText={(code) => setCodes({ ...codes, [factor.id]: code })}
              />
            ) : (
              <p>After you click on “Log in”, confirm the login on your {factor?.type} device.</p>
            )}
          </div>
        );
      })}
    </Form>
  );
}

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { RecoveryCodes } from "../account/recovery-codes";
import { apiRequest, type ApiResponse, type Data, hasStatus } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { Select } from "../components/select";
import { useSingleRequest } from "../components/use-single-request";
import { type TotpKey, TotpKeyDisplay } from "../identity/totp-key";
import { PasskeySecondFactor } from "../passkeys/second-factor";
import { discardLoginResponse, handleLoginResponse, type MfaFactor, type PendingMfaLogin } from "./login-response";

const factorLabel = (factor: MfaFactor): string => factor.name || factor.type;

/** Replace a 400 or 403 from MFA validation with an error that tells the user what to do. */
function toMfaError(error: Error, codes: string[]): Error {
  if (hasStatus(error, 400)) return new Error("This login attempt has timed out. Cancel it and start again.");
  if (!hasStatus(error, 403)) return error;
  // An authenticator app shows only digits.
  if (codes.some((code) => /[a-z]/i.test(code))) {
    return new Error(
      "This recovery code was not accepted. Each code works only once, so check it or try another one. If you have none " +
        "left, ask an administrator to remove your authenticator.",
    );
  }
  const seconds = Number(/try again in (\d+) seconds/.exec(error.message)?.[1]);
  if (seconds) {
    const delay = seconds > 90 ? `${Math.ceil(seconds / 60)} minutes` : `${seconds} seconds`;
    return new Error(`Too many wrong codes were entered. Try again in ${delay}, or use a recovery code.`);
  }
  return new Error(
    codes.length
      ? "This code was not accepted. Wait 30 seconds for the next code, and check that your phone's clock is correct. If you have " +
          "lost your phone, use a recovery code or ask an administrator to remove your authenticator."
      : "The login was not confirmed. Try again.",
  );
}

interface Props {
  pendingMfa: PendingMfaLogin;
  onCancel: () => void;
  /** Called after the session has started. */
  onDone?: () => Promise<void>;
}

interface Enrollment extends TotpKey {
  recovery_codes: string[];
}

/** Generate a key for this login, if it requires an authenticator that the user has not set up yet. */
async function enroll({ constraints, requestId, namespace }: PendingMfaLogin): Promise<Enrollment | null> {
  const factor = constraints.flat().find((factor) => factor.self_enrollment_enabled);
  if (!factor) return null;
  const body = { mfa_request_id: requestId, mfa_method_id: factor.id };
  return (await apiRequest<Enrollment>("POST", "identity/mfa/login-enrollment", body, { token: "", namespace })).data;
}

/** Send the factors of a pending login, and return the response with its token. */
const sendFactors = ({ requestId, namespace }: PendingMfaLogin, payload: Data): Promise<ApiResponse> =>
  apiRequest("POST", "sys/mfa/validate", { mfa_request_id: requestId, mfa_payload: payload }, { token: "", namespace });

/** Renders the MFA step of a login: a passkey if the user has one, and any other factors. */
export function MfaForm({ pendingMfa, onCancel, onDone }: Props): JSX.Element {
  // The user can cancel while the server waits for a push confirmation.
  const isCancelled = useRef(false);
  useEffect(() => () => void (isCancelled.current = true), []);
  const finish = async (response: ApiResponse): Promise<void> => {
    if (isCancelled.current) return discardLoginResponse(response, pendingMfa.namespace);
    handleLoginResponse(response, pendingMfa.namespace, pendingMfa);
    await onDone?.();
  };
  const validate = async (payload: Data): Promise<void> => finish(await sendFactors(pendingMfa, payload));
  return (
    <PasskeySecondFactor pendingMfa={pendingMfa} onCancel={onCancel} validate={validate}>
      {(remaining, payload) => (
        <FactorsForm
          key={remaining.requestId}
          pendingMfa={remaining}
          passkeyPayload={payload}
          onCancel={onCancel}
          finish={finish}
        />
      )}
    </PasskeySecondFactor>
  );
}

interface FactorsProps extends Omit<Props, "onDone"> {
  passkeyPayload: Data;
  finish: (response: ApiResponse) => Promise<void>;
}

/** Asks for codes and push confirmations, including first-time TOTP enrollment and recovery codes. */
function FactorsForm({ pendingMfa, passkeyPayload, onCancel, finish }: FactorsProps): JSX.Element {
  const enrollment = useSingleRequest(() => enroll(pendingMfa));
  /** A completed login, whose session begins when the user has saved the new recovery codes. */
  const [completed, setCompleted] = useState<ApiResponse | null>(null);
  const [recovering, setRecovering] = useState(
    pendingMfa.constraints.flat().some((factor) => factor.recovery_codes_only),
  );
  const [selectedIds, setSelectedIds] = useState(() => pendingMfa.constraints.map(([first]) => first?.id ?? ""));
  const [codes, setCodes] = useState<Record<string, string>>({});
  const factors = pendingMfa.constraints.map((alternatives, index) =>
    alternatives.find(({ id }) => id === selectedIds[index]),
  );
  const enrolls = factors.some((factor) => factor?.self_enrollment_enabled);
  const validate = async (): Promise<void> => {
    const payload = factors.flatMap((factor) =>
      factor ? [[factor.id, factor.uses_passcode ? [codes[factor.id]?.trim()] : []]] : [],
    );
    const response = await sendFactors(pendingMfa, { ...passkeyPayload, ...Object.fromEntries(payload) }).catch(
      (error) => {
        throw toMfaError(
          error as Error,
          factors.flatMap((factor) => (factor?.uses_passcode ? [codes[factor.id] ?? ""] : [])),
        );
      },
    );
    if (enrolls) setCompleted(response);
    else await finish(response);
  };
  if (completed && enrollment.value)
    return <RecoveryCodes codes={enrollment.value.recovery_codes} onDone={() => finish(completed)} />;
  // Phones show only digits for a TOTP code, but a recovery code has letters.
  const recover = { label: "Use a recovery code", action: async () => setRecovering(true) };
  const mayRecover = !recovering && !enrolls && factors.some((factor) => factor?.type === "totp");
  return (
    <Form action={validate} submitLabel="Log in" onCancel={onCancel} extraActions={mayRecover ? [recover] : []}>
      {enrolls ? (
        <QueryResult query={enrollment}>
          {(key) =>
            key ? (
              <>
                <p>
                  This login requires two-factor authentication. Scan this QR code with an authenticator app. If the app
                  is on this device, <a href={key.url}>open the key in the app</a>.
                </p>
                <TotpKeyDisplay totpKey={key} />
              </>
            ) : null
          }
        </QueryResult>
      ) : null}
      {pendingMfa.constraints.map((alternatives, index) => {
        const factor = factors[index];
        return (
          <div key={index}>
            {alternatives.length > 1 ? (
              <Select
                label="MFA method"
                value={factor?.id ?? ""}
                options={alternatives.map((factor) => [factor.id, factorLabel(factor)])}
                onValueChange={(id) =>
                  setSelectedIds(selectedIds.map((previous, position) => (position === index ? id : previous)))
                }
              />
            ) : null}
            {factor?.uses_passcode ? (
              <Field
                label={`${recovering && factor.type === "totp" ? "Recovery code" : "Code"} for ${factorLabel(factor)}`}
                required
                autofocus={index === 0}
                autocomplete="one-time-code"
                inputMode={recovering ? "text" : "numeric"}
                hint={
                  factor.recovery_codes_only
                    ? "You have no authenticator app. If you can use neither your passkey nor a recovery code, ask an administrator."
                    : undefined
                }
                value={codes[factor.id] ?? ""}
                onValueChange={(code) => setCodes({ ...codes, [factor.id]: code })}
              />
            ) : (
              <p>Select “Log in”, and then confirm the login on your {factor?.type} device.</p>
            )}
          </div>
        );
      })}
    </Form>
  );
}

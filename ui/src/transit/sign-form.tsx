import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, post } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { toBase64 } from "./base64";

interface Props {
  /** Returns the API path of an operation on the key. */
  path: (action: string) => string;
  /** Also the name of the field in requests and responses. */
  kind: "signature" | "hmac";
  mayCreate: boolean;
  mayVerify: boolean;
}

const TEXT_BY_KIND = {
  signature: { action: "sign", create: "Sign", proof: "Signature" },
  hmac: { action: "hmac", create: "Create an HMAC", proof: "HMAC" },
};

/** Renders forms that create and verify a signature or an HMAC. */
export function SignVerifyForms({ path, kind, mayCreate, mayVerify }: Props): JSX.Element {
  const [text, setText] = useState("");
  const [proof, setProof] = useState("");
  const [verdict, setVerdict] = useState<{ text: string; proof: string; valid: boolean } | null>(null);
  const valid = verdict?.text === text && verdict.proof === proof ? verdict.valid : null;
  const { action, create, proof: label } = TEXT_BY_KIND[kind];
  const sign = async (): Promise<void> => {
    setVerdict(null);
    setProof("");
    setProof((await post<Record<string, string>>(encodePath(path(action)), { input: toBase64(text) }))[kind] ?? "");
  };
  const verify = async (): Promise<void> => {
    setVerdict(null);
    const body = { input: toBase64(text), [kind]: proof.trim() };
    setVerdict({ text, proof, valid: (await post<{ valid: boolean }>(encodePath(path("verify")), body)).valid });
  };
  return (
    <div class="sides">
      <Form submitLabel={create} action={sign} hideSubmit={!mayCreate}>
        <Field label="Text to sign" multiline size={6} value={text} onValueChange={setText} />
      </Form>
      <Form submitLabel="Verify" action={verify} hideSubmit={!mayVerify}>
        <Field label={label} multiline size={6} value={proof} onValueChange={setProof} />
        <p role="status">
          {valid === null ? "" : valid ? <strong class="good">Valid</strong> : <strong class="bad">Invalid</strong>}
        </p>
      </Form>
    </div>
  );
}

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, post } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { fromBase64, toBase64 } from "./base64";

interface Props {
  /** Returns the API path of an operation on the key. */
  path: (action: string) => string;
  mayEncrypt: boolean;
  mayDecrypt: boolean;
}

export function EncryptDecryptForms({ path, mayEncrypt, mayDecrypt }: Props): JSX.Element {
  const [plaintext, setPlaintext] = useState("");
  const [ciphertext, setCiphertext] = useState("");
  const encrypt = async (): Promise<void> =>
    setCiphertext(
      (await post<{ ciphertext: string }>(encodePath(path("encrypt")), { plaintext: toBase64(plaintext) })).ciphertext,
    );
  const decrypt = async (): Promise<void> =>
    setPlaintext(
      fromBase64(
        (await post<{ plaintext: string }>(encodePath(path("decrypt")), { ciphertext: ciphertext.trim() })).plaintext,
      ),
    );
  return (
    <div class="sides">
      <Form submitLabel="Encrypt" action={encrypt} hideSubmit={!mayEncrypt}>
        <Field label="Plaintext" multiline size={6} value={plaintext} onValueChange={setPlaintext} />
      </Form>
      <Form submitLabel="Decrypt" action={decrypt} hideSubmit={!mayDecrypt}>
        <Field label="Ciphertext" multiline size={6} value={ciphertext} onValueChange={setCiphertext} />
      </Form>
    </div>
  );
}

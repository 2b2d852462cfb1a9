import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, post } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { fromBase64, toBase64 } from "./base64";
import { readKey } from "./keys-api";

interface Props {
  /** Returns the API path of an operation on the key. */
  path: (action: string) => string;
  mayEncrypt: boolean;
  mayDecrypt: boolean;
}

export function EncryptDecryptForms({ path, mayEncrypt, mayDecrypt }: Props): JSX.Element {
  // Every edit replaces the pair, and a response applies only to the pair that it was requested for.
  const [texts, setTexts] = useState({ plaintext: "", ciphertext: "" });
  const { plaintext, ciphertext } = texts;
  const setPlaintext = (text: string): void => setTexts({ plaintext: text, ciphertext: "" });
  const setCiphertext = (text: string): void => setTexts({ plaintext: "", ciphertext: text });
  const convert = async (request: () => Promise<Partial<typeof texts>>): Promise<void> => {
    const output = await request();
    setTexts((current) => (current === texts ? { ...texts, ...output } : current));
  };
  const encrypt = (): Promise<void> =>
    convert(async () => {
      await readKey(path("keys")); // If the key has been deleted, encrypting would create a new one.
      const response = await post<typeof texts>(encodePath(path("encrypt")), { plaintext: toBase64(plaintext) });
      return { ciphertext: response.ciphertext };
    });
  const decrypt = (): Promise<void> =>
    convert(async () => {
      const response = await post<typeof texts>(encodePath(path("decrypt")), { ciphertext: ciphertext.trim() });
      return { plaintext: fromBase64(response.plaintext) };
    });
  return (
    <div class="sides">
      <Form submitLabel="Encrypt" action={encrypt} hideSubmit={!mayEncrypt}>
        <Field label="Plaintext" multiline required size={6} value={plaintext} onValueChange={setPlaintext} />
      </Form>
      <Form submitLabel="Decrypt" action={decrypt} hideSubmit={!mayDecrypt}>
        <Field label="Ciphertext" multiline required size={6} value={ciphertext} onValueChange={setCiphertext} />
      </Form>
    </div>
  );
}

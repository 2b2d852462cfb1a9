import type { JSX } from "preact";
import { MaskedValue } from "../components/masked-value";
import { PngImage } from "../components/png-image";

/** A newly generated TOTP key, which the server returns only once. */
export interface TotpKey {
  /** An otpauth:// URI. */
  url: string;
  barcode?: string;
}

export const totpSecretOf = ({ url }: TotpKey): string => new URL(url).searchParams.get("secret") ?? "";

/** Renders a TOTP key as a QR code, and as masked text for manual entry. */
export function TotpKeyDisplay({ totpKey }: { totpKey: TotpKey }): JSX.Element {
  return (
    <>
      {totpKey.barcode ? <PngImage png={totpKey.barcode} label="QR code of the key" /> : null}
      <p>
        Or enter this key manually: <MaskedValue value={totpSecretOf(totpKey)} label="key" />
      </p>
    </>
  );
}

import { LockKeyhole } from "lucide-preact";
import type { JSX } from "preact";
import { encodePath, get } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { EncryptDecryptForms } from "./encrypt-form";
import { SignVerifyForms } from "./sign-form";

interface KeyInfo {
  type: string;
  latest_version: number;
  supports_encryption: boolean;
  supports_signing: boolean;
}

/** Renders forms for the operations that a transit key supports. */
export function TransitKeyCard({ mount, name }: { mount: string; name: string }): JSX.Element {
  const path = (action: string): string => `${mount}${action}/${name}`;
  const query = useQuery(async () => {
    const may = await fetchCapabilities(...["encrypt", "decrypt", "sign", "hmac", "verify"].map(path));
    const info = await get<KeyInfo>(encodePath(path("keys")));
    return { info, may: (action: string): boolean => may(path(action), "update") };
  }, []);
  return (
    <QueryResult query={query}>
      {({ info, may }) => (
        <Card title={`${info.type}, version ${info.latest_version}`} icon={LockKeyhole}>
          {info.supports_encryption ? (
            <EncryptDecryptForms path={path} mayEncrypt={may("encrypt")} mayDecrypt={may("decrypt")} />
          ) : null}
          {info.supports_signing ? (
            <SignVerifyForms path={path} kind="signature" mayCreate={may("sign")} mayVerify={may("verify")} />
          ) : null}
          {info.type === "hmac" ? (
            <SignVerifyForms path={path} kind="hmac" mayCreate={may("hmac")} mayVerify={may("verify")} />
          ) : null}
        </Card>
      )}
    </QueryResult>
  );
}

import { LockKeyhole } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { EncryptDecryptForms } from "./encrypt-form";
import { KeySettings } from "./key-settings";
import { KeyVersions } from "./key-versions";
import { readKey } from "./keys-api";
import { SignVerifyForms } from "./sign-form";

interface Props {
  mount: string;
  name: string;
  onDeleted: () => void;
}

/** Renders forms for the operations that a transit key supports, and its versions and settings. */
export function TransitKeyCard({ mount, name, onDeleted }: Props): JSX.Element {
  const path = (action: string): string => `${mount}${action}/${name}`;
  const keyPath = path("keys");
  const query = useQuery(async () => {
    const operations = ["encrypt", "decrypt", "sign", "hmac", "verify"].map((action) => `${mount}${action}/${name}`);
    const can = await fetchCapabilities(...operations, keyPath, `${keyPath}/rotate`, `${keyPath}/config`);
    return { info: await readKey(keyPath), can };
  }, [mount, name, keyPath]);
  return (
    <QueryResult query={query}>
      {({ info, can }) => {
        const may = (action: string): boolean => can(path(action), "update");
        return (
          <>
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
            <KeyVersions path={keyPath} info={info} can={can} />
            <KeySettings path={keyPath} info={info} can={can} onDeleted={onDeleted} />
          </>
        );
      }}
    </QueryResult>
  );
}

import type { JSX } from "preact";
import type { Data } from "../api";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { DiffTable } from "./diff-table";
import type { KvMount } from "./kv";
import { readSecretData } from "./secrets-api";

interface Props {
  kv: KvMount;
  name: string;
  data: Data;
  version: number;
  otherVersion: number;
}

/** Loads `otherVersion` of a secret and compares it with the displayed version, older on the left. */
export function VersionComparison({ kv, name, data, version, otherVersion }: Props): JSX.Element {
  const query = useQuery(() => readSecretData(kv, name, otherVersion), [otherVersion, version]);
  return (
    <QueryResult query={query}>
      {(response) => {
        const otherData = response.data.data as Data;
        const [older, newer] = otherVersion < version ? [otherData, data] : [data, otherData];
        const [olderVersion, newerVersion] = [Math.min(version, otherVersion), Math.max(version, otherVersion)];
        return (
          <DiffTable
            title={`Versions ${olderVersion} and ${newerVersion}`}
            headers={[`Version ${olderVersion}`, `Version ${newerVersion}`]}
            before={older}
            after={newer}
          />
        );
      }}
    </QueryResult>
  );
}

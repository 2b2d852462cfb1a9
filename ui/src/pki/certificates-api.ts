// API calls for the certificates that a PKI mount has stored.

import { encodePath, listKeys, listWithInfo, nullIfDenied } from "../api";

export interface Certificate {
  serial: string;
  name: string;
  /** The common name and the DNS SANs, for searching. */
  names: string[];
  notAfter: string;
  /** Null if the user may not list the revoked certificates. */
  revoked: boolean | null;
}

interface CertificateInfo {
  common_name?: string;
  dns_names?: string[];
  not_after: string;
}

const PAGE_SIZE = 500;
export const MAX_CERTIFICATES = 10_000;

/** List a mount's certificates, up to MAX_CERTIFICATES, sorted by earliest expiry. */
export async function listCertificates(mount: string): Promise<Certificate[]> {
  const path = `${encodePath(mount)}certs`;
  const revokedSerials = await nullIfDenied(listKeys(`${path}/revoked`));
  const revoked = revokedSerials && new Set(revokedSerials);
  const certificates: Certificate[] = [];
  for (let after = ""; certificates.length < MAX_CERTIFICATES;) {
    const { keys, key_info = {} } = await listWithInfo<CertificateInfo>(
      `${path}/detailed`,
      `list=true&limit=${PAGE_SIZE}&after=${encodeURIComponent(after)}`,
    );
    for (const serial of keys) {
      const info = key_info[serial];
      const names = [...new Set([info?.common_name ?? "", ...(info?.dns_names ?? [])])].filter(Boolean);
      if (info)
        certificates.push({
          serial,
          name: names.find((name) => name !== "localhost") ?? names[0] ?? serial,
          names,
          notAfter: info.not_after,
          revoked: revoked && revoked.has(serial),
        });
    }
    after = keys.at(-1) ?? "";
    if (keys.length < PAGE_SIZE) break;
  }
  return certificates.sort((a, b) => a.notAfter.localeCompare(b.notAfter));
}

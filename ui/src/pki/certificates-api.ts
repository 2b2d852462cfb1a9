// API calls for the certificates that a PKI mount has stored.

import { encodePath, listKeys, listWithInfo, nullIfDenied } from "../api";
import { secondsUntil } from "../format";

export interface Certificate {
  serial: string;
  name: string;
  /** The common name and DNS SANs, sorted and joined. Certificates with equal `names` are renewals of each other. */
  names: string;
  notBefore: string;
  notAfter: string;
  /** Null if the user may not list the revoked certificates. */
  revoked: boolean | null;
}

interface CertificateInfo {
  common_name?: string;
  dns_names?: string[];
  not_before: string;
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
          names: [...names].sort().join(),
          notBefore: info.not_before,
          notAfter: info.not_after,
          revoked: revoked && revoked.has(serial),
        });
    }
    after = keys.at(-1) ?? "";
    if (keys.length < PAGE_SIZE) break;
  }
  return certificates.sort((a, b) => a.notAfter.localeCompare(b.notAfter));
}

/** The final fraction of its lifetime in which a certificate is overdue. Automated clients renew earlier. */
const RENEWAL_WINDOW_FRACTION = 1 / 6;

/** How long a certificate stays overdue after it has expired. Its host may have been retired, so this must end. */
const MAX_OVERDUE_MS = 30 * 86_400_000;

/** Return the certificates that are close to expiry or have just expired, and have no newer replacement. */
export function dueForRenewal(certificates: Certificate[]): Certificate[] {
  const latestExpiryByNames = new Map<string, number>();
  for (const { names, notAfter, revoked } of certificates) {
    if (!revoked) latestExpiryByNames.set(names, Math.max(latestExpiryByNames.get(names) ?? 0, Date.parse(notAfter)));
  }
  return certificates.filter(({ names, notBefore, notAfter, revoked }) => {
    const remainingMs = secondsUntil(notAfter) * 1000;
    const lifetimeMs = Date.parse(notAfter) - Date.parse(notBefore);
    const isLatest = !names || latestExpiryByNames.get(names) === Date.parse(notAfter);
    return (
      !revoked &&
      isLatest &&
      remainingMs > -Math.min(lifetimeMs, MAX_OVERDUE_MS) &&
      remainingMs < lifetimeMs * RENEWAL_WINDOW_FRACTION
    );
  });
}

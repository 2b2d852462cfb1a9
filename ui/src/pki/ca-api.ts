// API calls for the issuers and roles of a PKI mount.

import { encodePath, get, listKeys, listWithInfo, nullOnClientError, post, save } from "../api";
import { listMounts } from "../engines/mounts";
import { requireAbsent } from "../guides/changes";
import { listCertificates } from "./certificates-api";

export interface Issuer {
  id: string;
  name: string;
  /** The subject of its certificate. */
  subject: string;
  expiresAt: string | null;
  isDefault: boolean;
}

/** List a PKI mount's issuers, with the subject and expiry of their certificates if the token can list those. */
export async function listIssuers(mount: string): Promise<Issuer[]> {
  const path = encodePath(mount);
  const [response, certificates] = await Promise.all([
    listWithInfo<{ issuer_name: string; serial_number: string; is_default: boolean }>(`${path}issuers`),
    listCertificates(mount).catch(() => []), // optional: only supplies subjects and expiry times
  ]);
  return response.keys.map((id) => {
    const info = response.key_info?.[id];
    const certificate = certificates.find(({ serial }) => serial === info?.serial_number);
    const subject = certificate?.name ?? "";
    return {
      id,
      name: info?.issuer_name || subject || id,
      subject,
      expiresAt: certificate?.notAfter ?? null,
      isDefault: info?.is_default ?? false,
    };
  });
}

/** A role defines which certificates can be issued. `max_ttl` is in seconds. */
export interface PkiRole {
  name: string;
  allowed_domains: string[];
  allow_any_name: boolean;
  allow_ip_sans: boolean;
  allow_subdomains: boolean;
  client_flag: boolean;
  server_flag: boolean;
  key_type: string;
  max_ttl: number;
}

export async function listRoles(mount: string): Promise<PkiRole[]> {
  const path = `${encodePath(mount)}roles`;
  const readRole = async (name: string): Promise<PkiRole> => ({
    ...(await get<PkiRole>(`${path}/${encodeURIComponent(name)}`)),
    name,
  });
  return Promise.all((await listKeys(path)).map(readRole));
}

/** The default name of the role for client certificates. */
export const DEVICE_ROLE = "devices";

export interface RoleSummary {
  name: string;
  /** Whether it issues only client certificates. */
  isForDevices: boolean;
  /** A domain whose subdomains it allows. */
  domain?: string;
}

/** Describe a role. If the token cannot read it, only its name tells what it is for. */
export async function summarizeRole(mount: string, name: string, mayRead: boolean): Promise<RoleSummary> {
  const role =
    mayRead && (await nullOnClientError(get<PkiRole>(`${encodePath(mount)}roles/${encodeURIComponent(name)}`)));
  if (!role) return { name, isForDevices: name === DEVICE_ROLE };
  const domain = role.allow_subdomains ? role.allowed_domains.find((each) => !/[*{]/.test(each)) : undefined;
  return { name, isForDevices: role.client_flag && !role.server_flag, domain };
}

export interface RootCaOptions {
  mount: string;
  name: string;
  /** The permitted DNS domains (name constraints). Empty for no constraint. */
  domains: string[];
  ttl: string;
}

/** Generate a root CA, enabling the PKI mount first if it does not exist. */
export async function createRootCa({ mount, name, domains, ttl }: RootCaOptions): Promise<void> {
  const path = mount.replace(/\/*$/, "");
  const mountExists = (await listMounts("secret", "pki")).some((pkiMount) => pkiMount.path === `${path}/`);
  if (!mountExists) {
    await post(`sys/mounts/${encodePath(path)}`, { type: "pki", description: name, config: { max_lease_ttl: ttl } });
  }
  const settings = {
    common_name: name,
    // The name is a label, even if it looks like a host name.
    exclude_cn_from_sans: true,
    key_type: "ec",
    ttl,
    // The server may need a certificate for localhost from its own CA.
    ...(domains.length ? { permitted_dns_domains: [...domains, "localhost"] } : {}),
  };
  // Every new mount gets this warning, but devices that install a root CA have no missing certificate to fetch.
  await save(`${encodePath(path)}/root/generate/internal`, settings, /authority information access/);
}

export interface RoleSettings {
  domains: string[];
  allowIpSans: boolean;
  keyType: string;
  isForDevices?: boolean;
  /** Such as 90d. Empty for the mount's maximum. */
  ttl: string;
}

// Hosts that trust the CA would accept a certificate for localhost from any process, and a proxy would accept a
// server's certificate from a client.
const NEW_ROLE_SETTINGS = {
  allow_bare_domains: true,
  allow_subdomains: true,
  allow_localhost: false,
  client_flag: false,
};

// A request cannot choose its OU, so a proxy can use it to tell devices from the servers of the same CA.
const DEVICE_ROLE_SETTINGS = {
  server_flag: false,
  ou: ["devices"],
  client_flag: true,
  allow_wildcard_certificates: false,
};

/** Create a role or, if `existing` is given, update these settings and keep its others. */
export async function writeRole(
  mount: string,
  name: string,
  { domains, allowIpSans, keyType, ttl, isForDevices }: RoleSettings,
  existing?: PkiRole,
): Promise<void> {
  const path = `${encodePath(mount)}roles/${encodeURIComponent(name)}`;
  if (!existing) await requireAbsent(path, `The role ${name}`);
  await post(path, {
    ...(existing ?? { ...NEW_ROLE_SETTINGS, ttl }),
    ...(keyType === existing?.key_type ? {} : { key_type: keyType, key_bits: 0 }),
    ...(isForDevices ? DEVICE_ROLE_SETTINGS : {}),
    allowed_domains: domains,
    allow_ip_sans: allowIpSans,
    max_ttl: ttl,
  });
}

const SECONDS_PER_UNIT = [
  ["d", 86_400],
  ["h", 3600],
  ["m", 60],
  ["s", 1],
] as const;

/** Format seconds as an exact TTL string, such as 90d. Returns "" for 0. */
export function formatTtl(seconds: number): string {
  const [unit, size] = SECONDS_PER_UNIT.find(([, size]) => seconds % size === 0) ?? ["s", 1];
  return seconds ? `${seconds / size}${unit}` : "";
}

/** Suggest a domain for a new CA: the parent domain of `host`, or home.lan for IP addresses and single labels. */
export function guessDomain(host: string): string {
  const [, ...domain] = host.split(".");
  return domain.length && !/^[\d.]+$/.test(host) ? domain.join(".") : "home.lan";
}

/** Split text into lowercase domains, removing leading wildcards such as in `*.home.lan`. */
export const parseDomains = (text: string): string[] =>
  text
    .split(/[\s,]+/)
    .map((domain) => domain.replace(/^(\*?\.)+/, "").toLowerCase())
    .filter(Boolean);

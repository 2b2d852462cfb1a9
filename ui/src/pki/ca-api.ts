// API calls for the issuers and roles of a PKI mount.

import {
  create,
  type Data,
  encodePath,
  get,
  listKeys,
  listWithInfo,
  nullIfDenied,
  nullOnStatus,
  patch,
  post,
  save,
} from "../api";
import { fetchCapabilities } from "../capabilities";
import { listMounts, trimMountPath } from "../engines/mounts";
import { formatTtl, parseTtl } from "../engines/ttl";
import { parseHostName } from "../format";
import { listCertificates } from "./certificates-api";

export interface Issuer {
  id: string;
  name: string;
  /** The subject of its certificate. */
  subject: string;
  serial: string;
  expiresAt: string | null;
  isDefault: boolean;
}

/** List a PKI mount's issuers, with the subject and expiry of their certificates if the token can list those. */
export async function listIssuers(mount: string): Promise<Issuer[]> {
  const path = encodePath(mount);
  const [response, certificates] = await Promise.all([
    listWithInfo<{ issuer_name: string; serial_number: string; is_default: boolean }>(`${path}issuers`),
    nullIfDenied(listCertificates(mount)), // optional: only supplies subjects and expiry times
  ]);
  return response.keys.map((id) => {
    const info = response.key_info?.[id];
    const certificate = certificates?.find(({ serial }) => serial === info?.serial_number);
    const subject = certificate?.name ?? "";
    return {
      id,
      name: info?.issuer_name || subject || id,
      subject,
      serial: info?.serial_number ?? "",
      expiresAt: certificate?.notAfter ?? null,
      isDefault: info?.is_default ?? false,
    };
  });
}

/** A role defines which certificates can be issued. The TTLs are in seconds. */
export interface PkiRole {
  name: string;
  allowed_domains: string[];
  allow_any_name: boolean;
  allow_ip_sans: boolean;
  allow_subdomains: boolean;
  client_flag: boolean;
  server_flag: boolean;
  key_type: string;
  ttl: number;
  max_ttl: number;
}

const rolePath = (mount: string, name: string): string => `${encodePath(mount)}roles/${encodeURIComponent(name)}`;

export const readRole = async (mount: string, name: string): Promise<PkiRole> => ({
  ...(await get<PkiRole>(rolePath(mount, name))),
  name,
});

export const listRoles = async (mount: string): Promise<PkiRole[]> =>
  Promise.all((await listKeys(`${encodePath(mount)}roles`)).map((name) => readRole(mount, name)));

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
  const role = mayRead && (await nullOnStatus(readRole(mount, name), 403, 404));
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

/**
 * Raise the maximum TTL of a mount without a CA, which is 32 days by default and would shorten the CA to that. A mount
 * that is in use keeps its limit, because its roles may rely on it.
 */
async function allowLifetime(mount: string, ttl: string): Promise<void> {
  const tunePath = `sys/mounts/${encodePath(mount)}/tune`;
  const [issuers, tuning] = await Promise.all([
    nullIfDenied(listKeys(`${encodePath(mount)}/issuers`)),
    nullIfDenied(get<{ max_lease_ttl: number }>(tunePath)),
  ]);
  if (issuers?.length === 0 && tuning && tuning.max_lease_ttl < parseTtl(ttl))
    await post(tunePath, { max_lease_ttl: ttl });
}

/** Generate a root CA, enabling the PKI mount first if it does not exist. */
export async function createRootCa({ mount, name, domains, ttl }: RootCaOptions): Promise<void> {
  const path = trimMountPath(mount);
  const mountExists = (await listMounts("secret", "pki")).some((pkiMount) => pkiMount.path === `${path}/`);
  if (mountExists) {
    await allowLifetime(path, ttl);
  } else {
    await create(`sys/mounts/${encodePath(path)}`, { type: "pki", description: name, config: { max_lease_ttl: ttl } });
  }
  const settings = {
    common_name: name.trim(),
    // The name is a label, even if it looks like a host name.
    exclude_cn_from_sans: true,
    key_type: "ec",
    ttl,
    // The server may need a certificate for localhost from its own CA.
    ...(domains.length ? { permitted_dns_domains: [...domains, "localhost"] } : {}),
  };
  // Every new mount gets this warning, but devices that install a root CA have no missing certificate to fetch.
  await save(`${encodePath(path)}/root/generate/internal`, settings, /authority information access/);
  // The CA is usable without this, so a user whose policy does not cover the path can still finish the guide.
  await nullIfDenied(post(`${encodePath(path)}/config/expiry`, { enabled: true }));
}

/** The fields of the role form. */
export interface RoleSettings {
  /** Separated by commas. */
  domains: string;
  allowIpSans: boolean;
  keyType: string;
  /** Such as 90d. Empty for the mount's maximum. */
  ttl: string;
}

export const toRoleSettings = (role: PkiRole): RoleSettings => ({
  domains: role.allowed_domains.join(", "),
  allowIpSans: role.allow_ip_sans,
  keyType: role.key_type,
  ttl: formatTtl(role.max_ttl),
});

/** Convert the settings that are present to the API's fields. */
const toRoleFields = ({ domains, allowIpSans, keyType, ttl }: Partial<RoleSettings>): Data => ({
  ...(domains === undefined ? {} : { allowed_domains: parseDomains(domains) }),
  ...(allowIpSans === undefined ? {} : { allow_ip_sans: allowIpSans }),
  ...(keyType === undefined ? {} : { key_type: keyType, key_bits: 0 }),
  ...(ttl === undefined ? {} : { max_ttl: ttl.trim() || 0 }),
});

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

export async function createRole(
  mount: string,
  name: string,
  settings: RoleSettings,
  isForDevices = false,
): Promise<void> {
  const fields = toRoleFields(settings);
  const preset = { ...NEW_ROLE_SETTINGS, ...(isForDevices ? DEVICE_ROLE_SETTINGS : {}) };
  await create(rolePath(mount, name), { ...preset, ...fields, ttl: fields.max_ttl });
}

/** Change some settings of a role. `current` must have just been read. */
export async function updateRole(mount: string, current: PkiRole, changes: Partial<RoleSettings>): Promise<void> {
  const { name, ...stored } = current;
  const fields = toRoleFields(changes);
  // The form has one lifetime. The default follows it, unless someone has chosen a shorter one that still fits.
  if (changes.ttl !== undefined && stored.ttl) {
    const exceedsMaximum = stored.ttl > (parseTtl(changes.ttl) || Infinity);
    if (stored.ttl === stored.max_ttl || exceedsMaximum) fields.ttl = fields.max_ttl;
  }
  const aclPath = `${mount}roles/${name}`;
  if ((await fetchCapabilities(aclPath))(aclPath, "patch")) await patch(rolePath(mount, name), fields);
  else await post(rolePath(mount, name), { ...stored, ...fields });
}

export const isIpAddress = (host: string): boolean => /^[\d.]+$|:/.test(host);

/** Suggest a domain for a new CA: the parent domain of `host`, or home.lan for IP addresses and single labels. */
export function guessDomain(host: string): string {
  const [, ...domain] = host.split(".");
  return domain.length && !isIpAddress(host) ? domain.join(".") : "home.lan";
}

/** Split text at commas into lowercase domains, without leading wildcards as in `*.home.lan`. Throws on a space in one. */
export function parseDomains(text: string): string[] {
  const domains = text.split(",").map((domain) => parseHostName(domain).replace(/^(\*?\.)+/, ""));
  // A template names fields in which case matters, and may have spaces.
  const isTemplate = (domain: string): boolean => domain.includes("{{");
  if (domains.some((domain) => !isTemplate(domain) && /\s/.test(domain)))
    throw new Error("A domain cannot contain spaces. Separate several domains with commas.");
  return domains.filter(Boolean).map((domain) => (isTemplate(domain) ? domain : domain.toLowerCase()));
}

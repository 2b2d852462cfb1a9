// The domains to which a CA is restricted (RFC 5280, section 4.2.1.10). They only guide the user: the server enforces them.

import { encodePath, get, nullOnStatus } from "../api";

const EXTENSIONS_TAG = 0xa3;
const PERMITTED_SUBTREES_TAG = 0xa0;
const DNS_NAME_TAG = 0x82;
const NAME_CONSTRAINTS_OID = "\x55\x1d\x1e"; // 2.5.29.30

/** A DER value. Each character of `content` is one byte. */
interface DerValue {
  tag: number;
  content: string;
}

/** Split the content of a DER value into the values that it contains. */
function children(parent: Pick<DerValue, "content"> | undefined): DerValue[] {
  const values = [];
  for (let rest = parent?.content ?? ""; rest.length > 1;) {
    const lengthByte = rest.charCodeAt(1);
    const start = lengthByte < 0x80 ? 2 : 2 + (lengthByte & 0x7f);
    const longLength = [...rest.slice(2, start)].reduce((sum, byte) => sum * 256 + byte.charCodeAt(0), 0);
    const end = start + (lengthByte < 0x80 ? lengthByte : longLength);
    values.push({ tag: rest.charCodeAt(0), content: rest.slice(start, end) });
    rest = rest.slice(end);
  }
  return values;
}

/** Return the permitted DNS domains of a PEM certificate. An empty list permits all domains. */
function permittedDomains(pem: string): string[] {
  const [certificate] = children({ content: atob(pem.replace(/-----[^-]+-----|\s/g, "")) });
  const [extensions] = children(children(children(certificate)[0]).find(({ tag }) => tag === EXTENSIONS_TAG));
  const extension = children(extensions)
    .map(children)
    .find(([oid]) => oid?.content === NAME_CONSTRAINTS_OID);
  const [constraints] = children(extension?.at(-1));
  return children(children(constraints).find(({ tag }) => tag === PERMITTED_SUBTREES_TAG))
    .flatMap(children)
    .flatMap(({ tag, content }) => (tag === DNS_NAME_TAG ? [content.toLowerCase()] : []));
}

/** Return the domains to which a mount's default issuer is restricted. An empty list permits all domains. */
export async function fetchPermittedDomains(mount: string): Promise<string[]> {
  const response = await nullOnStatus(get<{ certificate: string }>(`${encodePath(mount)}cert/ca`), 400, 404); // no issuer yet
  return permittedDomains(response?.certificate ?? "");
}

/** Check a host name against permitted domains. A domain with a leading dot permits only its subdomains. */
export const isPermitted = (host: string, domains: string[]): boolean =>
  !domains.length || domains.some((domain) => !domain || host === domain || host.endsWith(domain.replace(/^\.?/, ".")));

/**
 * Return the domain for a new CA that can issue a certificate for `host`: the role's domain that contains it, or else the
 * host itself. Its parent is not a safe guess, because strangers have names there too if it is a domain like duckdns.org.
 */
export const suggestCaDomain = (host: string, roleDomains: string[]): string =>
  roleDomains.find((domain) => domain && isPermitted(host, [domain])) ?? host.replace(/^\*\./, "");

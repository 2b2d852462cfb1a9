// Display names and icons of the secrets engine types.

import {
  BadgeCheck,
  BookUser,
  Boxes,
  Cloud,
  Database,
  KeyRound,
  LockKeyhole,
  type LucideIcon,
  Rabbit,
  ShipWheel,
  Smartphone,
  Terminal,
  Waypoints,
} from "lucide-preact";

const ENGINE_TYPES: Record<string, [name: string, icon: LucideIcon]> = {
  aws: ["AWS", Cloud],
  azure: ["Azure", Cloud],
  consul: ["Consul", Waypoints],
  database: ["Databases", Database],
  gcp: ["Google Cloud", Cloud],
  kubernetes: ["Kubernetes", ShipWheel],
  kv: ["Secrets", KeyRound],
  ldap: ["LDAP", BookUser],
  nomad: ["Nomad", Boxes],
  pki: ["Certificates", BadgeCheck],
  rabbitmq: ["RabbitMQ", Rabbit],
  ssh: ["SSH", Terminal],
  totp: ["One-time codes", Smartphone],
  transit: ["Encryption", LockKeyhole],
};

export const engineIcon = (type: string): LucideIcon | undefined => ENGINE_TYPES[type]?.[1];

/** Return an engine type's display name, followed by the type in parentheses unless the name starts with it. */
export function engineLabel(type: string): string {
  const name = ENGINE_TYPES[type]?.[0] ?? type;
  return name.toLowerCase().startsWith(type) ? name : `${name} (${type})`;
}

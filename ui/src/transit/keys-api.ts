import { encodePath, get } from "../api";
import type { CapabilityCheck } from "../capabilities";

export interface KeyInfo {
  name: string;
  type: string;
  latest_version: number;
  /** By usable version: its creation time in Unix seconds, an object for a key pair, or an external key's reference. */
  keys?: Record<string, number | string | { creation_time: string }>;
  min_available_version: number;
  min_decryption_version: number;
  /** In seconds. 0 turns automatic rotation off. */
  auto_rotate_period: number;
  deletion_allowed: boolean;
  supports_encryption: boolean;
  supports_signing: boolean;
}

export interface KeyProps {
  /** Such as transit/keys/orders. */
  path: string;
  info: KeyInfo;
  can: CapabilityCheck;
}

export const readKey = (path: string): Promise<KeyInfo> => get<KeyInfo>(encodePath(path));

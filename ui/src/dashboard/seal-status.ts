/** The response of `sys/seal-status`. */
export interface SealStatus {
  type: string;
  initialized: boolean;
  sealed: boolean;
  n: number;
  t: number;
  progress: number;
  /** Whether the server uses auto-unseal, so that operators hold recovery keys instead of unseal keys. */
  recovery_seal?: boolean;
  storage_type?: string;
  caveau_version?: string;
  /** Present only on a login listener. */
  login_listener?: boolean;
  /** Present only while this node has problems. */
  problem_count?: number;
}

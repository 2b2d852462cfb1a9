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
  /** The storage fields are present only while this node has that problem. */
  storage_damaged?: boolean;
  storage_writes_failing?: boolean;
  storage_writes_lost?: boolean;
  backup_failing?: boolean;
  /** Present only after the clock has jumped. */
  time_in_doubt?: boolean;
}

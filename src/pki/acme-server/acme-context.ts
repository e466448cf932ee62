import type { AcmeResult, AcmeRequest } from '../contract/acme.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import type { Clock } from '../../base/time.ts'
import type { NameRules } from '../acme/identifier.ts'
import type { CertificateAuthority } from '../authority/certificate-authority.ts'
import type { AcmeRecords } from './acme-records.ts'
import type { ChallengeProbes, ChallengeProver } from './challenge-prover.ts'

export interface AcmeServerNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
  ca: CertificateAuthority
  probes: ChallengeProbes
  /**
   * After a restore from backup, no certificates are issued until a user confirms the restored state. The reason is that accounts may have
   * been revoked since the backup was taken.
   */
  recovery?: Pick<Recovery, 'pendingSinceMs'>
}

/** Dependencies that all parts of the ACME server share. */
export interface AcmeContext extends AcmeServerNeeds {
  records: AcmeRecords
  prover: ChallengeProver
  names: NameRules
  newId: () => string
}

/** A request whose signature was verified. */
export interface SignedRequest extends AcmeRequest {
  /** Segments of the path after `/acme/`. */
  segments: string[]
  /** Undefined for POST-as-GET. */
  payload: Record<string, unknown> | undefined
  signal: AbortSignal
}

/** Builds a JSON response. */
export function json(status: number, body: object, headers: Record<string, string> = {}): AcmeResult {
  return { status, headers, body }
}

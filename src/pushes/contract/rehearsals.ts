import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'

/* A rehearsal is a preview that only `p2p try` can visit, and that ends with that command. See docs/adr/0104-rehearsals.md. */

/** The rehearsal that precedes a deploy. Its name is fixed, because it runs the bundles of the one before it, which contain their services' names. */
export const DEPLOY_REHEARSAL = 'try-deploy'

export const TEST_DEADLINE_MS = 10 * MINUTE_MS

/** Begins the name of the temporary account with which a push is rehearsed. No user can have a name with a colon. */
export const REHEARSAL_ACCOUNT_PREFIX = 'rehearsal:'

export const REHEARSAL_DATA = z.object({
  outside_volumes: describe(
    z.array(z.object({ service: z.string(), text: z.string() })),
    'The files and in-memory databases that new instances would start without',
  ),
})

export type RehearsalData = Internal<typeof REHEARSAL_DATA>

/** A host that only the rehearsal's own gateway serves. */
export interface RehearsedHost {
  host: string
  service: string
  sticky?: boolean | undefined
  stripPrefix?: boolean | undefined
}

export interface RehearsalChoice {
  /** The original project. */
  project: string
  name: string
  isAgent: boolean
}

/** Leader only. Each method throws P2P_DEPLOY_UNKNOWN_SERVICE unless the caller has such a rehearsal. */
export interface Rehearsals {
  /** Keeps the rehearsal from being removed until the result is disposed of. An agent may also name one of its ordinary previews. */
  attend(choice: RehearsalChoice): Disposable & { hosts: readonly RehearsedHost[] }
  /** Has the nodes examine what the instances have written. Rejects if one of them does not answer. */
  examine(choice: RehearsalChoice): Promise<RehearsalData>
  /** Replaces every instance. @throws {DeployError} P2P_DEPLOY_BUSY */
  restart(choice: RehearsalChoice, by: string): Promise<OperationStatus>
}

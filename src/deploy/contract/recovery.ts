import { z } from 'zod'
import type { RecoverySource } from '../../base/cluster/recovery.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type { RecoveryChoice } from './recovery-choice.ts'

const GENERATION = z.object({ generation: z.int(), version: z.string() })

export const RECOVERY_DIFFERENCES = z.object({
  services: z
    .array(z.object({ service: z.string(), in_backup: GENERATION.nullable(), on_nodes: GENERATION.nullable() }))
    .register(SCHEMA_DOCS, {
      description:
        'Services whose running state differs from the backup. The value for the nodes or for the backup is null if the service is absent or stopped there',
    }),
  missing_secrets: z.array(z.string()).register(SCHEMA_DOCS, {
    description: 'Secrets whose latest values are missing from the backup and must be set again',
  }),
  missing_bundles: z.array(z.string()).optional().register(SCHEMA_DOCS, {
    description:
      'Services whose bundle is neither on the coordinator nor on an online node. They cannot start on another node until they are deployed again',
  }),
  silent_nodes: z
    .array(z.object({ node_id: z.string(), reason: z.string() }))
    .register(SCHEMA_DOCS, { description: 'Online nodes that have not reported what they are running' }),
})
export type RecoveryDifferences = z.infer<typeof RECOVERY_DIFFERENCES>

/** Compares restored state with the state on the nodes, and completes the recovery. Coordinators only. */
export interface ClusterRecovery {
  /** When the restored state began waiting for confirmation; undefined if there is nothing to confirm. */
  readonly pendingSinceMs: number | undefined
  readonly source?: RecoverySource
  differences(): Promise<RecoveryDifferences>
  /**
   * Completes the recovery with the chosen state. Does nothing if no recovery is pending.
   * @param settleHosts runs before the services are reconciled; if it rejects, the recovery stays pending
   * @throws {DeployError} P2P_DEPLOY_BUSY if the choice is `nodes` and an online node has not reported its plan
   */
  confirm(choice: RecoveryChoice, by: string, settleHosts?: () => Promise<void>): Promise<void>
}

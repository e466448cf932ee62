import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const TARGET = z.string().nullable().register(SCHEMA_DOCS, {
  description:
    "The host's service or redirect URL; null if the host is missing from the backup (`in_backup`) or from the gateways (`on_nodes`)",
})

export const HOST_DIFFERENCES = z.object({
  hosts: z
    .array(z.object({ host: z.string(), in_backup: TARGET, on_nodes: TARGET, changed_settings: z.array(z.string()) }))
    .register(SCHEMA_DOCS, { description: 'Hosts that differ between the gateways and the backup' }),
  gateways: z
    .array(z.object({ node_id: z.string(), change: z.enum(['added', 'removed', 'changed']) }))
    .register(SCHEMA_DOCS, { description: 'Gateways that were added, removed or changed after the backup' }),
  silent_gateways: z
    .array(z.object({ node_id: z.string(), reason: z.string() }))
    .register(SCHEMA_DOCS, { description: 'Gateways whose hosts could not be determined' }),
})
export type HostDifferences = z.infer<typeof HOST_DIFFERENCES>

/** Reconciles the hosts in a restored backup with the hosts that the gateways are serving. Coordinators only. */
export interface HostRecovery {
  differences(): Promise<HostDifferences>
  /**
   * Stores the chosen state. Gateways receive it when the recovery completes.
   * @param isAdopting true to use the gateways' state, false to use the backup's
   * @throws {DeployError} P2P_DEPLOY_BUSY if no gateway has reported its hosts
   */
  settle(isAdopting: boolean): Promise<void>
}

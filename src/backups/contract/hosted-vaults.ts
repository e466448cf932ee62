import { z } from 'zod'

/* What the leader asks of a node that stores backups of the coordinator's vault. */

/** The directory that holds them, inside that node's state directory. */
export const HOSTED_VAULTS_DIRECTORY = 'coordinator-backups'
export const VAULT_CHUNK_BYTES = 128 * 1_024

const NAME = z.string().regex(/^\w[\w.-]{0,127}\.vault$/)
const OFFSET = z.int().min(0)

export const VAULT_REQUEST = z.discriminatedUnion('op', [
  z.strictObject({ op: z.literal('list') }),
  /** The file gets its name with the last chunk. `data` is base64. */
  z.strictObject({
    op: z.literal('write'),
    name: NAME,
    offset: OFFSET,
    data: z.string().max(2 * VAULT_CHUNK_BYTES),
    is_last: z.boolean(),
  }),
  /** A chunk that is not full is the last. */
  z.strictObject({ op: z.literal('read'), name: NAME, offset: OFFSET }),
  z.strictObject({ op: z.literal('remove'), name: NAME }),
])
export type VaultRequest = z.infer<typeof VAULT_REQUEST>

export const VAULT_RESPONSE = z.object({ names: z.array(z.string()).optional(), data: z.string().optional() })
export type VaultResponse = z.infer<typeof VAULT_RESPONSE>

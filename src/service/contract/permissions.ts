import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { PRIVILEGE, PRIVILEGES_MAX } from '../../base/services/privileges.ts'
import { describe } from '../../base/json/schema-docs.ts'

const PATHS = z.array(z.string().min(1).max(4_096)).max(64)
/** Additional permissions. By default, a service may only compute, read its own directory and write to its data directory. */
export const GRANTED = z.strictObject({
  /** Whether the service may open network connections and listen on ports. */
  net: z.boolean(),
  /** Whether the service may start programs. */
  child_process: z.boolean(),
  subject: describe(z.boolean().optional(), 'Allows the service to make calls on behalf of a user'),
  privileges: describe(
    z.array(z.string().regex(PRIVILEGE)).max(PRIVILEGES_MAX).optional(),
    'Power over the node for a container, such as `cap=NET_ADMIN`. Only an admin can add one',
  ),
  /** What the service may read in addition to its own directory. Here and in `write`, directories are recursive. */
  read: describe(PATHS, 'Absolute paths'),
  write: describe(PATHS, 'Absolute paths'),
})

export type Permissions = Internal<typeof GRANTED>

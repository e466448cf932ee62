import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'

const UNUSED_DATA_KINDS = ['left-behind', 'replaced', 'unfinished-move'] as const
export type UnusedDataKind = (typeof UNUSED_DATA_KINDS)[number]

/** The name of the directory's node, and a key that the directory keeps when it is renamed. */
export const UNUSED_DATA_ID = describe(
  z.string().regex(/^[\w.-]{1,63}-[\da-f]{8}$/, 'is not an ID from p2p data'),
  'ID of an unused data directory',
)

/** The key of no real unused directory. Restoring it sets the data aside, which undoes a restore into an empty directory. */
export const EMPTY_DATA_KEY = '00000000'

/** Data of a service that is stored on a node but not in use. */
export const UNUSED_DIRECTORY = z.object({
  id: UNUSED_DATA_ID,
  service: z.string().max(63),
  node_id: z.string().max(63),
  kind: describe(
    z.enum(UNUSED_DATA_KINDS),
    '`left-behind`: the data directory on a node that the service no longer uses. `replaced`: set aside by a move, an import, a restore or the end of an instance. `unfinished-move`: staged for a move that did not finish',
  ),
  path: describe(z.string().max(4_096), 'Directory on the node'),
  size_bytes: describe(z.number().nullable(), 'Null if the directory could not be measured in time'),
  modified_ms: describe(z.number(), 'Time of the newest change that the node can see, in Unix milliseconds'),
  expires_ms: describe(
    z.number().optional(),
    "When redundant data will be deleted at the latest: a former primary's, or an instance's files that are in volumes too",
  ),
  written: describe(
    z.array(z.string()).optional(),
    'Set for the files that an instance wrote outside its volumes: their paths in the instance',
  ),
})
export type UnusedDirectory = z.infer<typeof UNUSED_DIRECTORY>

export const UNUSED_DATA_LIST = z.object({
  copies: z.array(UNUSED_DIRECTORY),
  silent_nodes: describe(
    z.array(z.object({ node_id: z.string(), reason: z.string() })),
    'Nodes that did not list their unused data, and may hold more',
  ),
})

const STORED_DATA = z.object({
  directory: describe(z.string(), "Name of the data directory: a service's own, or one with a project's volumes"),
  project: z.string().optional(),
  volumes: describe(z.array(z.string()), "The project's volumes that belong to the directory"),
  services: describe(z.array(z.string()), 'The deployed services that use this data'),
  node_id: z.string(),
  state: describe(
    z.enum(['in-use', 'lost', ...UNUSED_DATA_KINDS]),
    '`lost`: its node was reinstalled. Data that is not in use has the `kind` that `p2p data` shows',
  ),
  size_bytes: describe(z.number().nullable(), 'Null if unknown'),
  last_backup: describe(z.iso.datetime().optional(), 'When the last good backup of the directory began'),
  copy_id: UNUSED_DATA_ID.optional(),
})
export type StoredData = z.infer<typeof STORED_DATA>

export const VOLUMES = z.object({
  directories: z.array(STORED_DATA),
  silent_nodes: UNUSED_DATA_LIST.shape.silent_nodes,
})

/** Manages the data directories that are not in use. Apart from those that expire, nothing else deletes them. */
export interface UnusedDataAdmin {
  /** Asks every node, so it includes the data of removed services. */
  list(directory?: string): Promise<z.infer<typeof UNUSED_DATA_LIST>>
  /** Lists the unused data of a directory, of a service with its volumes, or of a whole project. */
  listFor(name: string): Promise<z.infer<typeof UNUSED_DATA_LIST>>
  /** Lists the data that is in use together with the unused data. */
  listAll(): Promise<z.infer<typeof VOLUMES>>
  /**
   * Makes the service use an unused directory, on the node that holds the unused data. The data that was in use is set aside.
   * @param from the node to leave, if the service is on several nodes and the unused data is on none of them
   * @throws {DeployError} P2P_DEPLOY_REFUSED, P2P_DEPLOY_BUSY
   */
  restore(directory: string, id: string, by: string, from?: string): Promise<void>
  /** @throws {DeployError} P2P_DEPLOY_REFUSED if there is no such unused directory, or it is in use */
  delete(directory: string, id: string, by: string): Promise<void>
}

import { z } from 'zod'

export const DISK_PARTS_MAX = 100

/** The file in the state directory that holds space back for repairs. */
export const RESERVE_FILE = 'reserve'

const DISK_CONTENT = z.object({
  kind: z.enum([
    'data',
    'unused-data',
    'scratch',
    'logs',
    'bundles',
    'build-cache',
    'backups',
    'images',
    'state',
    'reserve',
    'other',
  ]),
  name: z.string().max(255).optional().describe('The service, or for `state`, the entry of the state directory'),
  bytes: z.number(),
  is_partial: z
    .boolean()
    .optional()
    .describe('Set if some of its files could not be counted. They are part of `other`'),
  wal_bytes: z.number().optional().describe("The part that is a database's write-ahead log"),
  largest_folder: z.string().max(255).optional().describe('The largest volume or other entry of a data directory'),
})
export type DiskContent = z.infer<typeof DISK_CONTENT>

export const DISK_USE = z.object({
  parts: z.array(
    z.object({
      name: z.string(),
      bytes: z.number(),
      service: z.boolean().describe('Whether this entry holds the data of the service with the same name'),
    }),
  ),
  is_whole: z
    .boolean()
    .describe('False if some files were unreadable or there were too many, so the sizes are underestimates'),
  contents: z
    .array(DISK_CONTENT)
    .max(DISK_PARTS_MAX)
    .describe('What fills the file system of the state directory, largest first'),
})
export type DiskUse = z.infer<typeof DISK_USE>

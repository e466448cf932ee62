import { z } from 'zod'

/** Format version of the `read_files` stream. It is the stream's first item. */
export const FORMAT = 2

/** The receiver's progress: the number of complete entries, and the bytes received of the next file. */
export interface DataPosition {
  entries: number
  offset: number
}

const PATH = z.string().max(4_096)
const MODE = z.int().min(0).max(0o7777)
const SIZE = z.int().min(0)
const TIME = z.number()

const ENTRY = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('directory'), path: PATH, mode: MODE }),
  z.object({
    kind: z.literal('file'),
    path: PATH,
    mode: MODE,
    sizeBytes: SIZE,
    modifiedMs: TIME,
    isSparse: z.boolean().optional(),
  }),
  z.object({ kind: z.literal('link'), path: PATH, target: PATH, modifiedMs: TIME.optional() }),
  z.object({ kind: z.literal('hardlink'), path: PATH, target: PATH }),
])

/** Schema of the items in a data transfer, other than file contents; see docs/internals/deployment.md. An empty item is a keepalive. */
export const DATA_ITEM = z.union([
  z.object({ entry: ENTRY }),
  z.object({ sha256: z.string() }),
  z.object({ hole: SIZE }),
  z.object({ close: z.object({ path: PATH, mode: MODE, modifiedMs: TIME }) }),
  z.object({ entries: SIZE }),
  z.object({ format: z.literal(FORMAT) }),
  z.strictObject({}).transform(() => ({ keepalive: true })),
])

export type SentEntry = z.infer<typeof ENTRY>
export type DataItem = z.input<typeof DATA_ITEM> | Uint8Array

import { z } from 'zod'
import { DAY_MS, MINUTE_MS } from '../../base/time.ts'

/** How long an ended instance's files are retained if volumes have them too. A file that exists nowhere else never expires. */
export const WRITTEN_DATA_TTL_MS = 7 * DAY_MS

/** Name prefix of those files' directory, which is beside the service's data directory. The key is appended. */
export const WRITTEN_DATA_PREFIX = 'data-replaced-written-'

const PATH = z.string().max(8_192)

/** A database, or uploads. A container's paths are absolute, and a program's are relative to its folder, except in /tmp and /var/tmp. */
const WRITTEN_ITEM = z.object({
  /** `uploads`, `files` for a data folder, or the name of a database engine. */
  kind: z.string().max(32),
  path: PATH,
  /** The folder that holds the item and no code, so that a volume can take its place. */
  folder: PATH.optional(),
  /** Set for a database that also works through a symbolic link. */
  isLinkable: z.boolean().optional(),
})
export type WrittenItem = z.infer<typeof WRITTEN_ITEM>

/** The data that one run of an instance has written outside its volumes. */
export const WRITTEN_DATA = z.object({
  service: z.string().max(63),
  /** Stays the same when the files are set aside. */
  key: z.string().regex(/^[\da-f]{8}$/),
  generation: z.number(),
  /** Set if a release command has written the files. */
  isRelease: z.literal(true).optional(),
  startedMs: z.number(),
  /** Set once the files have been set aside. */
  endedMs: z.number().optional(),
  items: z.array(WRITTEN_ITEM).max(64).readonly(),
  /** The number of items beyond those that are listed. */
  unlisted: z.number(),
  sizeBytes: z.number(),
  /** What was not examined or could not be set aside, with the reason. */
  omissions: z.array(z.string().max(1_024)).max(64).readonly(),
  /** Where the run has shown that its database is in memory. It never quotes a value. */
  memoryDatabase: z.string().max(512).optional(),
  /** Set once the files have been copied to volumes. */
  isCopied: z.boolean().optional(),
  /** Set if the files that the build has shipped in the same folders were too large to be set aside too. */
  lacksShipped: z.literal(true).optional(),
  /** Set if there are omissions: the directory or stopped container that still has every file, until a user deletes the set. */
  original: PATH.optional(),
  /** Set for a service's newest set while the node has no space for more of them. It says why. */
  shortage: z.string().max(512).optional(),
})
export type WrittenData = z.infer<typeof WRITTEN_DATA>

/** The written files that are not recognised as data. They are set aside too, but raise no problem, because most are generated at every start. */
export const OTHER_FILES = z.object({
  /** The first of them. */
  paths: z.array(PATH),
  sizeBytes: z.number(),
  /** A hash of all their paths and contents. */
  digest: z.string(),
  /** A hash of only their paths. */
  pathsDigest: z.string().optional(),
  /** When the last of them was written. */
  modifiedMs: z.number().optional(),
})
export type OtherFiles = z.infer<typeof OTHER_FILES>

export type DataFindings = Pick<WrittenData, 'items' | 'unlisted' | 'sizeBytes' | 'omissions' | 'lacksShipped'> & {
  /** The size of the shipped files that were copied too. */
  shippedBytes?: number | undefined
  /** A hash of the paths and contents of the items. Like `others`, it is set only if the files were copied. */
  digest?: string | undefined
  others?: OtherFiles | undefined
}

/** Says what a user can do when a node has no space for more of a service's files. */
export function freeSpaceAdvice(service: string): string {
  return `List the files with "p2p data ${service}", and free their space with "p2p data delete ${service} ID", or with the ID "all-set-aside" for all of them. If the app needs none of them, deploy it with "data: ephemeral"`
}

const FOLDER_NAME = z.string().regex(/^\w[\w.-]{0,62}$/)

/** A volume, and the written paths that become its content. */
export const VOLUME_FILL = z.strictObject({
  directory: FOLDER_NAME,
  folder: FOLDER_NAME,
  /** Whether the service did not have this volume before. */
  isNew: z.boolean(),
  paths: z.array(PATH).max(64),
})
export type VolumeFill = z.infer<typeof VOLUME_FILL>

/** Time limit for examining a service's files, or for setting them aside and copying them to volumes. */
export const WRITTEN_DATA_CALL_MS_MAX = 10 * MINUTE_MS

export const INSPECTED_DATA = z.object({
  sets: z.array(WRITTEN_DATA),
  /** How much the running instances can set aside. */
  availableBytes: z.number(),
  /** How much can be copied to volumes. */
  freeBytes: z.number(),
})

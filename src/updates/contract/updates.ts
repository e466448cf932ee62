import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { CHANGE_INTENT, DIGEST, PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { PROJECT_PLAN } from '../../deploy/contract/project-schemas.ts'
import type { ServiceUpdate } from '../../deploy/contract/project.ts'

const ITEM = z.object({
  project: z.string().optional(),
  service: z.string().optional(),
  node_id: describe(z.string().optional(), "Set instead of `service` for a machine's own runtime"),
  kind: z.enum(['image', 'base image', 'database', 'runtime']),
  name: describe(z.string(), 'Such as `postgres:17`'),
  state: describe(
    z.enum(['outdated', 'manual', 'unknown', 'pinned', 'current']),
    '`outdated`: an update installs the newer build. `manual`: there is a newer build, which an update leaves to you',
  ),
  running: z.string().optional(),
  newest: z.string().optional(),
  reason: describe(z.string().optional(), 'Why it has this state, and what to do'),
  checked_at_ms: z.number().optional(),
  pull_for: describe(z.string().optional(), 'The platform for which an update should pull this image'),
})

export const OUTDATED_QUERY = z.object({
  project: PROJECT_NAME.optional(),
  nodes: describe(
    z.literal('true').optional(),
    "Adds the machines' own runtimes, unless the caller is limited to projects",
  ),
})
export const OUTDATED = z.object({ items: z.array(ITEM) })

const PULLED_IMAGE = z.strictObject({
  name: z.string().max(1_024),
  config: describe(z.string().max(1_024 * 1_024), "The image's configuration, byte for byte"),
  layers: z.array(z.strictObject({ diff_id: DIGEST, digest: DIGEST, size_bytes: z.int().min(1) })).max(256),
})

export const UPDATE_REQUEST = z.strictObject({
  images: describe(z.array(PULLED_IMAGE).max(64), 'What the names mean now. Upload their layers first'),
  is_intended: CHANGE_INTENT.shape.is_intended,
})

export const UPDATE_PLAN = z.object({
  plan: describe(PROJECT_PLAN.optional(), 'Absent if there is nothing to update'),
  items: describe(z.array(ITEM), 'As compared with the images of the request'),
})

export type OutdatedItem = Internal<typeof ITEM>
export type PulledImage = Internal<typeof PULLED_IMAGE>

/** Selects what to list or check. */
export interface UpdateFilter {
  project?: string | undefined
  hasService: (service: string) => boolean
  hasNodes: boolean
}

/** Finds newer builds of what the services run on; leader only. */
export interface Updates {
  /** Compares what runs now with the results of the last checks. */
  list(filter: UpdateFilter): Promise<OutdatedItem[]>
  /** Asks the registries. @param mayReachPrivate whether the caller may have the leader contact private addresses */
  check(filter: UpdateFilter, mayReachPrivate: boolean): Promise<void>
  /** Stores bundles that have the newer of these images. It changes nothing that runs. */
  prepare(project: string, images: readonly PulledImage[]): Promise<{ updates: ServiceUpdate[]; items: OutdatedItem[] }>
}

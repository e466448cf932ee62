import type { OutdatedItem } from '../contract/updates.ts'

/** What tells two builds of an image apart. */
export interface ImageSummary {
  id: string
  /** Absent for a reproducible build, which has no real time. */
  createdMs?: number | undefined
  /** The variables that state versions, such as `PG_VERSION`. */
  versions: Readonly<Record<string, string>>
  volumes: readonly string[]
  /** Such as `80` or `53/udp`. */
  ports?: readonly string[]
  /** A digest of the command of its HEALTHCHECK. */
  healthCheck?: string | undefined
}

export interface UsedImage {
  kind: 'image' | 'base image' | 'database'
  name: string
  platform: string
  running: ImageSummary
  /** The settings of the running image that the service has too. */
  inherited?: Pick<ImageSummary, 'ports' | 'healthCheck'>
}

/** A registry's response, or why there is none. */
export type LookupResult<Found> = { found: Found } | { failure: string }

export type UpdateVerdict = Pick<OutdatedItem, 'state' | 'running' | 'newest' | 'reason' | 'pullFor'>

/** The variables in which database images state their version, and how many of its numbers decide the data's format. */
const DATABASE_VERSIONS = Object.entries({
  PGTARGET: 1,
  PG_VERSION: 1,
  PG_MAJOR: 1,
  MYSQL_VERSION: 2,
  MARIADB_VERSION: 2,
  MONGO_VERSION: 2,
  REDIS_VERSION: 2,
  VALKEY_VERSION: 2,
})
/** A tag that names one version. Those of PostgreSQL have only two numbers. */
const EXACT_TAG = /:v?\d+\.\d+\.\d+[^/]*$|(^|\/)postgres:\d\d\.\d/
const BY_HAND = 'p2p deploy --pull'

export function hasDigest({ name }: Pick<UsedImage, 'name'>): boolean {
  return name.includes('@')
}

/** Decides whether an image has a newer build, and whether an update may install it. */
export function compareImages(used: UsedImage, lookup: LookupResult<ImageSummary>): UpdateVerdict {
  const { name, platform } = used
  const running = buildText(name, used.running)
  if (hasDigest(used))
    return { state: 'pinned', running, reason: 'Its name has a digest. For a newer build, change it' }

  // The user's computer may have a login or a route that the leader lacks.
  if ('failure' in lookup) return { state: 'unknown', running, reason: lookup.failure, pullFor: platform }

  const { found } = lookup
  if (found.id === used.running.id) {
    if (!EXACT_TAG.test(name)) return { state: 'current', running }
    return { state: 'pinned', running, reason: 'Its tag names one release. For later releases, change the tag' }
  }

  if ((found.createdMs ?? Infinity) < (used.running.createdMs ?? 0))
    return {
      state: 'unknown',
      running,
      reason: 'At the last check, its registry had an older image than the one that runs',
    }

  const newest = buildText(name, found)
  const reason = databaseObstacle(used, found) ?? volumeObstacle(used.running, found) ?? settingsObstacle(used, found)
  if (reason !== undefined) return { state: 'manual', running, newest, reason }
  return { state: 'outdated', running, newest, pullFor: platform }
}

function databaseObstacle({ kind, name, running }: UsedImage, found: ImageSummary): string | undefined {
  const from = seriesOf(running)
  const to = seriesOf(found)
  if (from !== undefined && to !== undefined && from !== to)
    return `The tag has moved from version ${from} to ${to}, which may convert the data. Put ${from} in the tag, or make a backup and run: ${BY_HAND}`

  const isDatabase = kind === 'database' || from !== undefined
  const isSeriesKnown = (from !== undefined && to !== undefined) || /:v?\d[^/]*$/.test(name)
  if (isDatabase && !isSeriesKnown)
    return `The new image may have another major version. Put the version in the tag, or make a backup and run: ${BY_HAND}`

  if (debianOf(running) !== debianOf(found))
    return `The new image has another release of Debian, which may sort text differently. To see what that needs, run: p2p plan --pull`
  return undefined
}

/** Only a deploy adds an image's volumes to its service, so the data in a new one would be lost. */
function volumeObstacle(running: ImageSummary, found: ImageSummary): string | undefined {
  const added = found.volumes.find((path) => !running.volumes.includes(path))
  return (
    added && `The new image keeps data in ${added}, unlike the running one. Read its release notes, and run: ${BY_HAND}`
  )
}

/** An update keeps the port and the health check that a deploy took from the old image, so the service would not start. */
function settingsObstacle({ inherited = {} }: UsedImage, found: ImageSummary): string | undefined {
  const closed = inherited.ports?.find((port) => !found.ports?.includes(port))
  if (closed !== undefined)
    return `The new image no longer exposes port ${closed}. Read its release notes, and run: ${BY_HAND}`

  if (inherited.healthCheck !== undefined && inherited.healthCheck !== found.healthCheck)
    return `The new image has changed its HEALTHCHECK, which only a deploy applies. Run: ${BY_HAND}`
  return undefined
}

function seriesOf({ versions }: ImageSummary): string | undefined {
  const [variable = '', count] = DATABASE_VERSIONS.find(([each]) => each in versions) ?? []
  return numbersIn(versions[variable])?.split('.', count).join('.')
}

function debianOf({ versions }: ImageSummary): string | undefined {
  return /pgdg(\d\d)/.exec(versions['PG_VERSION'] ?? '')?.[1]
}

/** Reduces a package's version, such as `1:11.4.2+maria~ubu2404`, to the program's. */
function numbersIn(version = ''): string | undefined {
  return /\d+(\.\d+)*/.exec(version.replace(/^\d+:/, ''))?.[0]
}

/** Such as `17.2, 2025-02-14, 3f1c9a07`. */
function buildText(name: string, { id, createdMs, versions }: ImageSummary): string {
  const program = name.replace(/.*\//, '').replace(/[:@].*/, '')
  const variables = [`${program.toUpperCase()}_VERSION`, ...DATABASE_VERSIONS.map(([variable]) => variable)]
  const version = variables.map((variable) => numbersIn(versions[variable])).find(Boolean)
  const day = createdMs && new Date(createdMs).toISOString().slice(0, 10)
  return [version, day, id.replace('sha256:', '').slice(0, 8)].filter(Boolean).join(', ')
}

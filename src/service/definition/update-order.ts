import type { Manifest } from './manifest.ts'

/** What a service keeps on its node. */
export interface ServiceStorage {
  /** Whether its data directory contains files. */
  hasFiles: boolean
  /** Whether its home contains more than caches. */
  hasHomeFiles?: boolean
  /** The paths that it is granted to write to. */
  write: readonly string[]
  /** Its own names for the project's volumes that it uses. */
  volumes?: readonly string[]
}

/**
 * Explains why a service's old instances stop before its new ones start. Two instances cannot listen on the same port, and most programs
 * cannot safely share their files.
 * @returns a clause, or undefined if the new instances start first
 */
export function stopFirstReason(manifest: Manifest, storage: ServiceStorage): string | undefined {
  const { singleton, update, ports = {} } = manifest
  if (singleton) return 'it is a singleton'
  if (update) return update.order === 'stop-first' ? 'its update order says so' : undefined

  const hasFixedPort = Object.values(ports).some((port) => port !== 0)
  return oneWriterReason(manifest, storage) ?? (hasFixedPort ? 'it has a fixed port' : undefined)
}

/**
 * Explains why only one version of a service may run at a time on account of its files. A release command counts as a version.
 * @returns a clause, or undefined if it keeps no files or allows two versions to share them
 */
export function oneWriterReason(
  manifest: Manifest,
  { hasFiles, hasHomeFiles, write, volumes = [] }: ServiceStorage,
): string | undefined {
  const { update, data, exec, env } = manifest
  if (update?.order === 'start-first') return undefined
  if (write.length > 0) return `it can write to ${write.join(', ')}`

  if (data !== 'ephemeral') {
    if (hasFiles) return 'its data directory contains files'
    // The old version may write its first file while the new one starts.
    if (JSON.stringify([exec, env]).includes('{data}')) return 'it can write to its data directory'
    if (hasHomeFiles) return 'its home contains files'
  }

  const [written] = writtenVolumes(manifest, volumes)
  return written === undefined ? undefined : `it can write to the volume ${written}`
}

/** Returns those of a service's volumes that it can write to. Only a container can mount a volume read-only. */
export function writtenVolumes({ container }: Manifest, volumes: readonly string[]): readonly string[] {
  if (!container) return volumes

  const writable = Object.entries(container.volumes ?? {}).filter(
    ([path]) => !container.volumeOptions?.[path]?.readOnly,
  )
  return volumes.filter((name) => writable.some(([, mounted]) => mounted === name))
}

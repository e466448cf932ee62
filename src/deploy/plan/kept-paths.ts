/*
 * A deployment's `keep` lists paths that are in volumes although its bundle does not say so. Unlike other settings, an
 * entry outlasts every request that does not name it, so that no deploy, push or rollback can drop the data.
 */
import { isAtOrBelow } from '../../base/system/is-within.ts'
import type { Manifest } from '../../service/index.ts'
import type { Deployment, DeployRequest } from '../contract/deployment.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { directoriesOf } from '../contract/volumes.ts'
import type { DirectoryRecord } from './volume-directories.ts'

export type KeptPath = NonNullable<Deployment['keep']>[number]

/** Where a container sees the volumes of its kept files. */
const FILE_VOLUMES = '/.p2p/volumes'
const KEPT_PATHS_MAX = 32

/** Returns the kept paths that a service has after a request. */
export function keptAfter(
  { keep = [] }: Pick<DeployRequest, 'keep'>,
  base: Deployment | undefined,
): Deployment['keep'] {
  const paths = new Map(base?.keep?.map((kept) => [kept.path, kept]))
  for (const { volume, ...kept } of keep) {
    if (volume === null) paths.delete(kept.path)
    else paths.set(kept.path, { ...paths.get(kept.path), ...kept, volume })
  }
  return paths.size > 0 ? [...paths.values()] : undefined
}

/** Returns the records that change when a service is removed, so that it finds its data if it is deployed again. */
export function recordsAfterRemoval(deployment: Deployment, records: readonly DirectoryRecord[]): DirectoryRecord[] {
  const { service, keep } = deployment
  const isAffected = ({ directory, kept = {} }: DirectoryRecord): boolean =>
    Object.hasOwn(kept, service) || (keep !== undefined && directoriesOf(deployment).includes(directory))
  return records.filter(isAffected).map((record) => ({ ...record, kept: { ...record.kept, [service]: keep } }))
}

/** Adds the paths that a service kept before it was removed. */
export function withFormerKeptPaths(request: DeployRequest, records: readonly DirectoryRecord[]): DeployRequest {
  const ofProject = records.filter(({ project }) => project === request.project)
  const former = ofProject.flatMap(({ kept = {} }) => ownValue(kept, request.service) ?? [])
  return former.length > 0 ? { ...request, keep: [...former, ...(request.keep ?? [])] } : request
}

/** Adds the volumes of the kept paths to those that a request lists. */
export function withKeptVolumes(request: DeployRequest, base: Deployment | undefined): DeployRequest {
  const keep = keptAfter(request, base)
  if (!keep) return request

  const current = volumeNamesOf(base)
  const kept = Object.fromEntries(keep.map(({ volume }) => [volume, current.get(volume) ?? volume]))
  return { ...request, volumes: { ...kept, ...(request.volumes ?? Object.fromEntries(current)) } }
}

/** Maps a service's names for its volumes to those in the project. */
export function volumeNamesOf(deployment: Deployment | undefined): Map<string, string> {
  return new Map(Object.entries(deployment?.volumes ?? {}).map(([local, { name }]) => [local, name]))
}

/** Gives an earlier generation the paths that are kept now. */
export function withCurrentKeptPaths(earlier: Deployment, { keep, volumes = {} }: Deployment): Deployment {
  if (!keep) return earlier

  const kept = Object.entries(volumes).filter(([name]) => keep.some(({ volume }) => volume === name))
  return {
    ...earlier,
    keep: keptAfter({ keep }, earlier),
    ...(kept.length > 0 && { volumes: { ...earlier.volumes, ...Object.fromEntries(kept) } }),
  }
}

/** Returns the manifest that mounts the volumes of the kept paths. */
export function withKeptMounts(manifest: Manifest, { keep }: Pick<Deployment, 'keep'>): Manifest {
  if (!keep) return manifest
  const { container, exec } = manifest
  // Most embedded databases lock their files.
  const update = manifest.update ?? { order: 'stop-first' }

  const volumes = { ...(container ?? exec)?.volumes }
  for (const { path, volume } of keep.filter(({ isFolder }) => isFolder)) volumes[path] = volume
  if (!container) return { ...manifest, update, ...(exec && { exec: { ...exec, volumes } }) }

  const volumeOptions = { ...container.volumeOptions }
  for (const { volume } of keep) {
    if (Object.values(volumes).includes(volume)) continue
    volumes[`${FILE_VOLUMES}/${volume}`] = volume
    volumeOptions[`${FILE_VOLUMES}/${volume}`] = { noCopy: true }
  }
  return { ...manifest, update, container: { ...container, volumes, volumeOptions } }
}

/** Lists the paths of a service that are in volumes. */
export function storedPathsOf(
  deployment: Pick<Deployment, 'keep'>,
  manifest: Pick<Manifest, 'container' | 'exec'> = {},
): KeptPath[] {
  const mounts = Object.entries((manifest.container ?? manifest.exec)?.volumes ?? {})
  return [...(deployment.keep ?? []), ...mounts.map(([path, volume]) => ({ path, volume, isFolder: true }))]
}

/** Whether a path is another, or inside it. Only a node knows the folder in which a container's relative paths begin. */
export function isCoveredBy(path: string, outer: string): boolean {
  if (path.startsWith('/') === outer.startsWith('/')) return isAtOrBelow(path, outer)
  if (path.startsWith('/')) return path.endsWith(`/${outer}`)
  return [...`${path}/`.matchAll(/\//g)].some(({ index }) => outer.endsWith(`/${path.slice(0, index)}`))
}

/** Returns why a service cannot keep its paths. @param manifest as it is in the bundle */
export function keepRefusals({ keep = [] }: Deployment, manifest: Manifest): string[] {
  if (keep.length > KEPT_PATHS_MAX) return [`"keep" has more than ${KEPT_PATHS_MAX} paths: put them in one folder`]
  const stored = storedPathsOf({ keep }, manifest)

  return keep.flatMap((kept) => {
    const { path, volume, isFolder } = kept
    const fact = `${path} is kept in the volume ${volume}`
    const optOut = `"keep: { ${path}: false }"`

    const isOfOtherForm = manifest.container ? isFolder && !path.startsWith('/') : path.startsWith('/')
    if (isOfOtherForm)
      return `${fact}, but a ${manifest.container ? 'container' : 'program'} has other paths: set ${optOut}, and list that volume with its new path`

    if (!isFolder && Object.values(manifest.serve ?? {}).includes(volume))
      return `${fact}, which "serve" makes public: give the file a volume of its own`

    const rival = stored.find((other) => other !== kept && conflicts(kept, other))
    if (!rival) return []
    return `${fact}, which conflicts with the volume ${rival.volume} at ${rival.path}: remove that entry, or give up the kept path with ${optOut}`
  })
}

function conflicts(kept: KeptPath, other: KeptPath): boolean {
  const isSameVolume = kept.volume === other.volume
  const nameOf = (path: string): string | undefined => path.split('/').at(-1)
  if (!isCoveredBy(kept.path, other.path))
    return isSameVolume && !kept.isFolder && !other.isFolder && nameOf(kept.path) === nameOf(other.path)

  // The project's file may list what is kept anyway.
  return !isSameVolume || !isCoveredBy(other.path, kept.path)
}

import { HOME_PATH, isInside, type Manifest } from '../../service/index.ts'
import { frameworkOf } from './frameworks.ts'

/**
 * Gives a program the scratch folders of its framework, unless it sets its own. Volumes tie a service to a node, so they are only suggested.
 * @param hasVolumes whether the user has chosen any
 * @returns notes, without final full stops
 */
export function applyFrameworkFolders(folder: string, manifest: Manifest, hasVolumes: boolean): string[] {
  const found = manifest.exec && frameworkOf(folder)
  if (!found) return []
  const notes: string[] = []
  const mounted = Object.keys(manifest.exec?.volumes ?? {})
  const scratch = (found.scratch ?? []).filter((path) => !mounted.some((each) => each === path || isInside(each, path)))
  if (manifest.scratch === undefined && scratch.length > 0) {
    manifest.detectedScratch = scratch
    notes.push(
      `Scratch folders for ${found.name}, which each start resets: ${scratch.join(', ')} (override with "scratch")`,
    )
  }
  // A program's home moves with it, and is backed up, without a volume.
  const volumes = Object.entries(found.volumes ?? {}).flatMap(([name, path]) =>
    path === HOME_PATH ? [] : `${name}:${path}`,
  )
  if (volumes.length > 0 && !hasVolumes && manifest.web && !JSON.stringify(manifest).includes('{data}'))
    notes.push(
      `Warning: ${found.name} needs a volume for the files that its users save. Add "volumes: [${volumes.join(', ')}]" to the service in p2p.yaml`,
    )
  return notes
}

import { existsSync, lstatSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { dataDirectoryOf, servicesStateOf, volumesFileOf } from '../../../runtime/index.ts'

/**
 * Returns the arguments with which `find` selects the files of a state directory that `uid` should own and does not. Containers choose the
 * owners of their files, and fail if those change. So the contents of their data directories are left out, and so is the unused data beside them.
 * The image builder's socket belongs to root too.
 */
export function findForeignFiles(stateDirectory: string, uid: number): string[] {
  const services = servicesStateOf(stateDirectory)
  const skipped = (rest: string, below = services): string[] => [
    '-path',
    `${below.replace(/[\\*?[]/g, '\\$&')}/${rest}`,
    '-prune',
    '-o',
  ]
  const skipsOf = (name: string): string[] => {
    if (existsSync(volumesFileOf(dataDirectoryOf(stateDirectory, name)))) return skipped(`${name}/data*/*`)
    // Volumes that are still arriving are not marked yet. The node has put them there itself.
    const folder = lstatSync(join(services, name), { throwIfNoEntry: false })
    return folder?.isDirectory() && folder.uid === uid ? skipped(`${name}/data-*/*`) : []
  }
  let skips: string[]
  try {
    skips = readdirSync(services).flatMap(skipsOf)
  } catch {
    // This user cannot tell which services are containers.
    skips = skipped('*/data*/*')
  }
  return [stateDirectory, ...skips, ...skipped('builder/*', stateDirectory), '!', '-user', String(uid)]
}

/** Returns the path or its nearest existing ancestor. */
export function nearestExisting(path: string): string {
  const parent = dirname(path)
  return existsSync(path) || parent === path ? path : nearestExisting(parent)
}

/*
 * A database's image creates its files at the first start, in several steps, and takes whatever it finds later for a complete database. So the
 * node marks the time from an empty volume to the first passed health check, before which no app is connected. If the machine has rebooted in
 * that time, the files are set aside, and the image begins again.
 */
import { existsSync } from 'node:fs'
import { lstat, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { runChild } from '../../platform/os/index.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { volumePathOf } from '../processes/volume-folders.ts'
import { volumeFolders } from './container-mounts.ts'

/** Call it before an instance's container is created. @returns where the files of an interrupted first start are now, if there were any */
export async function prepareFirstStart(
  stateDirectory: string,
  spec: ServiceSpec,
  bootId?: string,
): Promise<string | undefined> {
  const place = placeOf(stateDirectory, spec)
  if (!place) return undefined
  const { volume, data, mark } = place
  const boot = bootId ?? (await readFile('/proc/sys/kernel/random/boot_id', 'utf8')).trim()
  const isEmpty = async (): Promise<boolean> => (await volumeFolders(stateDirectory, spec)).every(({ isNew }) => isNew)
  let aside: string | undefined
  if (!(await isEmpty())) {
    const [markedVolume, markedBoot] = (await readFile(mark, 'utf8').catch(() => '')).split(' ')
    // A restore or an import has put another directory there.
    if (markedVolume !== (await identityOf(volume)) || markedBoot === boot || !(await canSetAside(data)))
      return undefined
    // `p2p data` lists it under this prefix.
    aside = `${data}-replaced-unfinished-${boot.slice(0, 8)}`
    await rename(data, aside)
    await volumeFolders(stateDirectory, spec)
  }
  await writeFile(mark, `${await identityOf(volume)} ${boot}`, { flush: true })
  return aside
}

/** Call it when a health check has passed, before that is reported. */
export async function finishFirstStart(stateDirectory: string, spec: ServiceSpec): Promise<void> {
  const place = placeOf(stateDirectory, spec)
  if (!place || !existsSync(place.mark)) return
  // The images do not sync what their scripts add, such as the line of pg_hba.conf that admits apps. The node may not open those files.
  await runChild('sync', ['-f', place.data])
  await rm(place.mark, { force: true })
  await runChild('sync', [dirname(place.mark)])
}

function placeOf(
  stateDirectory: string,
  spec: ServiceSpec,
): { volume: string; data: string; mark: string } | undefined {
  const [name, ...others] = Object.values(spec.manifest.container?.volumes ?? {})
  if (!spec.manifest.managedDatabase || spec.isIsolated || name === undefined || others.length > 0) return undefined
  const volume = volumePathOf(stateDirectory, spec, name)
  return { volume, data: dirname(volume), mark: join(volume, '..', '..', 'first-start') }
}

async function identityOf(directory: string): Promise<string> {
  const { ino, birthtimeNs } = await lstat(directory, { bigint: true })
  return `${ino}-${birthtimeNs}`
}

/** Not if the directory is on a disk of its own, or holds anything besides the volume. */
async function canSetAside(data: string): Promise<boolean> {
  const [own, parent] = await Promise.all([lstat(data), lstat(dirname(data))])
  return own.isDirectory() && own.dev === parent.dev && (await readdir(data)).length === 1
}

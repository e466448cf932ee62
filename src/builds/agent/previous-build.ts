/* A cache keeps the output of its last build. A job with the same inputs only has to pack that with its own settings. */
import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type ArtifactStore, readBundle } from '../../bundles/index.ts'
import { type BuildJob, STRICT_VERSIONS } from '../contract/build.ts'
import { readSourceBundle } from '../tool/read-source.ts'

/** Holds the ID of the boot in which the cache was last used. */
export const BOOT_FILE = 'boot'

export interface PreviousBuildNeeds {
  store: Pick<ArtifactStore, 'get' | 'read'>
  fetchBundle: (digest: string, signal: AbortSignal) => Promise<void>
  /** Changes with every reboot. Undefined except on Linux. */
  bootId: string | undefined
}

/** Returns the file that starts with the {@link inputsKey} of a cache's last build, if that has succeeded. */
export function inputsFile(directory: string, job: BuildJob): string {
  return join(directory, job.image ? 'image-key' : 'key')
}

/** Hashes all that a job's commands or Dockerfile read. The store must have its source. */
export async function inputsKey(
  store: PreviousBuildNeeds['store'],
  job: BuildJob,
  signal: AbortSignal,
): Promise<string> {
  const content = store.read(job.source, 0, signal)
  const options = { digest: job.source, sizeBytes: store.get(job.source)?.sizeBytes ?? 0, signal }

  if (job.image) {
    const { files, bases } = await readBundle(content, { ...options, skips: () => true })
    return hash('sha256', JSON.stringify([files, bases, job.image, job.salt]))
  }

  const { filesId } = await readSourceBundle(content, options)
  const { [STRICT_VERSIONS]: _strict, ...variables } = job.env
  return hash('sha256', JSON.stringify([filesId, job.commands, job.folder, variables, job.salt]))
}

/** Whether the cache in this directory has the job's output already. */
export async function isAlreadyBuilt(
  { store, fetchBundle, bootId = '' }: PreviousBuildNeeds,
  job: BuildJob,
  directory: string,
  signal: AbortSignal,
): Promise<boolean> {
  if (job.image?.cache === false) return false
  // Only the builder can load an image's app.
  if (job.image && job.probe) return false

  const read = (file: string): Promise<string> => readFile(file, 'utf8').catch(() => '')
  const recorded = await read(inputsFile(directory, job))
  if (recorded === '' || (await read(join(directory, BOOT_FILE))) !== bootId) return false

  await fetchBundle(job.source, signal)
  return recorded.startsWith(await inputsKey(store, job, signal))
}

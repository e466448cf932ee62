import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { appendFile } from 'node:fs/promises'
import { basename, dirname, join, posix } from 'node:path'
import { removeFolder } from '../../platform/os/index.ts'
import { PYTHON_PACKAGES, RUNTIME_PROGRAMS } from '../../service/index.ts'
import { readBundle } from '../../bundles/archive/read-bundle.ts'
import { has, text } from '../detect/project.ts'
import { staysInside } from './links.ts'
import type { SourceSettings } from './pack-source.ts'
import { checkRuntimes, provideNode } from './runtimes.ts'
import { placeRepositoryFiles } from './track-repository-reads.ts'
import { messageOf } from '../../base/errors.ts'
import { BUILD_NOTE_PREFIX, SOURCE_SETTINGS_PATH } from '../../bundles/contract/build.ts'

/** Folders that make the next build faster. Apart from packages, everything else starts afresh, so that no deleted file survives. */
export const CACHE_FOLDERS = [
  '.next/cache',
  '.angular/cache',
  '.parcel-cache',
  'tmp/cache/assets',
  'tmp/cache/bootsnap',
]

/** Which of the previous build's packages may be used again. */
export type KeptPackages = 'all' | 'python' | 'none'

export interface SourceBundle {
  content: AsyncIterable<Uint8Array>
  digest: string
  sizeBytes: number
}

/**
 * Replaces the previous build in `work/app` with a bundle's source, and adds the Node.js that it asks for.
 * @param isStrict whether a version that cannot be honoured is an error
 * @param within the source's root in its repository
 * @returns whether its node_modules were kept
 */
export async function prepareFolder(
  work: string,
  { content, ...bundle }: SourceBundle,
  kept: KeptPackages,
  isStrict: boolean,
  within = '',
): Promise<boolean> {
  const root = join(work, 'app', within)
  const previous = join(work, 'previous', within)
  for (const name of ['previous', 'tmp']) await removeFolder(join(work, name))
  if (has(work, 'app')) renameSync(join(work, 'app'), join(work, 'previous'))
  for (const name of ['app', 'tmp', 'home']) mkdirSync(join(work, name), { recursive: true })
  const place = (path: string): string => {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    return join(root, path)
  }
  const { files } = await readBundle(content, {
    ...bundle,
    signal: new AbortController().signal,
    async onFile({ path, isExecutable }, parts) {
      writeFileSync(place(path), '', { mode: isExecutable ? 0o755 : 0o644 })
      for await (const part of parts) await appendFile(join(root, path), part)
    },
  })
  const { folder, links, outer } = JSON.parse(readFileSync(join(root, SOURCE_SETTINGS_PATH), 'utf8')) as SourceSettings
  rmSync(join(root, SOURCE_SETTINGS_PATH))
  for (const [path, target] of Object.entries(links))
    if (staysInside(posix.join(within, path), target)) symlinkSync(target, place(path))
  for (const path of CACHE_FOLDERS.map((each) => join(folder, each)))
    if (has(previous, path) && !has(root, path)) renameSync(join(previous, path), place(path))
  try {
    checkRuntimes(join(root, folder))
  } catch (error) {
    if (isStrict) throw error
    process.stdout.write(`${BUILD_NOTE_PREFIX}Warning: ${messageOf(error)}\n`)
  }
  provideNode([join(root, folder), root], join(work, 'home'))
  const own = join(root, folder, RUNTIME_PROGRAMS, 'node')
  const version = execFileSync(has('', own) ? own : 'node', ['--version'], { encoding: 'utf8' })
  const keeps = kept === 'all' && text(work, 'node-version') === version
  writeFileSync(join(work, 'node-version'), version)
  for (const { path } of keeps ? files.filter((file) => basename(file.path) === 'package.json') : []) {
    const packages = join(dirname(path), 'node_modules')
    if (has(previous, packages)) renameSync(join(previous, packages), join(root, packages))
  }
  // The build's own script decides whether it still fits.
  const environment = join(folder, PYTHON_PACKAGES)
  if (kept !== 'none' && has(previous, join(environment, 'inputs')))
    renameSync(join(previous, environment), place(`${environment}-previous`))
  await removeFolder(join(work, 'previous'))

  const paths = files.map(({ path }) => path)
  placeRepositoryFiles(work, folder, paths, outer)
  return keeps
}

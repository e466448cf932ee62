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
import { restoreSteps, type StepPlan } from './reusable-steps.ts'
import { checkRuntimes, provideNode } from './runtimes.ts'
import { CACHE_FOLDERS } from './source-tree.ts'
import { placeRepositoryFiles } from './track-repository-reads.ts'
import { messageOf } from '../../base/errors.ts'
import { BUILD_NOTE_PREFIX, SOURCE_SETTINGS_PATH } from '../../bundles/contract/build.ts'
import { placeInRepository } from '../../bundles/contract/repository-files.ts'

/** Has the {@link CACHE_FOLDERS} of the services that were built before, by their paths in the source. */
const STORED_CACHES = 'caches'
/** Has the folder of the service that was built last. */
const LAST_FOLDER = 'folder'

export interface Preparation {
  /** Whether the previous build had the same commands and variables. */
  isRepeated: boolean
  /** Whether a version that cannot be honoured is an error. */
  isStrict: boolean
  /** The source's root in its repository. */
  within?: string | undefined
  plan?: StepPlan
}

export interface SourceBundle {
  content: AsyncIterable<Uint8Array>
  digest: string
  sizeBytes: number
}

/**
 * Replaces the previous build in `work/app` with a bundle's source, and adds the Node.js that it asks for.
 * @returns the number of the plan's steps that need not run
 */
export async function prepareFolder(
  work: string,
  { content, ...bundle }: SourceBundle,
  { isRepeated, isStrict, within = '', plan = { keys: [], knowsInputs: false, isWorkspace: false } }: Preparation,
): Promise<number> {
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
  exchangeCaches(work, join(within, folder))
  try {
    checkRuntimes(join(root, folder))
  } catch (error) {
    if (isStrict) throw error
    process.stdout.write(`${BUILD_NOTE_PREFIX}Warning: ${messageOf(error)}\n`)
  }
  provideNode([join(root, folder), root], join(work, 'home'))
  const own = join(root, folder, RUNTIME_PROGRAMS, 'node')
  const version = execFileSync(has('', own) ? own : 'node', ['--version'], { encoding: 'utf8' })
  // The build's own script decides whether it still fits.
  const environment = join(folder, PYTHON_PACKAGES)
  if (isRepeated && has(previous, join(environment, 'inputs')))
    renameSync(join(previous, environment), place(`${environment}-previous`))

  const paths = files.map(({ path }) => path)
  placeRepositoryFiles(work, folder, paths, outer)

  const packageFolders = paths
    .filter((path) => basename(path) === 'package.json' && !placeInRepository(path))
    .map((path) => join(within, dirname(path), 'node_modules'))
  // Sources from different folders of a repository may share a cache, and a step's results lie in its own source's folder.
  const keys = plan.keys.map((key) => `${key} ${version} ${within}`)
  const reused = restoreSteps(work, { ...plan, keys, packageFolders }, isRepeated)

  await removeFolder(join(work, 'previous'))
  return reused
}

/** The services of a workspace take turns in one directory, and each gets its own caches back. @param folder from the top of the repository */
function exchangeCaches(work: string, folder: string): void {
  const move = (from: string, to: string, service: string): void => {
    for (const path of CACHE_FOLDERS.map((each) => join(service, each))) {
      if (!has(join(work, from), path) || has(join(work, to), path)) continue
      mkdirSync(dirname(join(work, to, path)), { recursive: true })
      renameSync(join(work, from, path), join(work, to, path))
    }
  }

  move('previous', STORED_CACHES, text(work, LAST_FOLDER) || folder)
  move(STORED_CACHES, 'app', folder)
  writeFileSync(join(work, LAST_FOLDER), folder)
}

/*
 * Builds and installs the releases in its argument, a JSON array, for previous-release.ts. Test processes that need the same release at the same
 * time wait for one build.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { acquireFileLock } from '../src/platform/file-lock.ts'
import { install, lockedPackages } from './install-program.ts'
import { commandOf, placeOf, type Release } from './previous-release.ts'

const root = resolve(import.meta.dirname, '..')

const LOCK_POLL_MS = 250
/** The statements at the end of each release's build script that `isProgramOnly` leaves out. */
const STEPS_BESIDE_PROGRAM = /^(?:copyAssets|await buildDashboard|emitTypes)\(\)$/gm

/** The checkouts whose packages are installed. */
const packageSources = [root]

async function installOnce(release: Release, checkout: string): Promise<void> {
  const place = placeOf(release)
  const unlock = await waitForLock(`${place}.lock`)
  try {
    if (existsSync(commandOf(release))) return

    const startedMs = performance.now()
    checkOut(release, checkout)
    providePackages(checkout)
    build(release, checkout)

    // A cleaner of temporary files may have left empty directories.
    await remove(place)
    install(checkout, place)

    if (!packageSources.includes(checkout)) await remove(checkout)

    const seconds = Math.round((performance.now() - startedMs) / 1_000)
    console.error(`Built release ${release.version} (${release.commit.slice(0, 8)}) in ${seconds} s`)
  } finally {
    await unlock()
  }
}

/** The wait ends with the holder's build at the latest, because the kernel releases the lock of a process that exits. */
async function waitForLock(path: string): Promise<() => Promise<void>> {
  for (;;) {
    const unlock = await acquireFileLock(path)
    if (unlock) return unlock
    await setTimeout(LOCK_POLL_MS)
  }
}

function checkOut({ version, commit }: Release, checkout: string): void {
  if (spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status !== 0) {
    throw new Error(
      `Cannot build release ${version}: commit ${commit} is not in the git history of ${root}. Use a full clone, or run: git fetch --unshallow`,
    )
  }

  mkdirSync(checkout)
  const archive = join(checkout, 'source.tar')
  execFileSync('git', ['archive', '--output', archive, commit], { cwd: root })
  execFileSync('tar', ['-xf', archive, '-C', checkout])
}

/** Links the packages of another checkout if they include all that the release has locked. Otherwise the release installs its own. */
function providePackages(checkout: string): void {
  const locked = Object.entries(lockedPackages(checkout))
  const source = packageSources.find((candidate) => {
    const available = lockedPackages(candidate)
    return locked.every(([path, { version }]) => path === '' || available[path]?.version === version)
  })
  if (source !== undefined) {
    symlinkSync(join(source, 'node_modules'), join(checkout, 'node_modules'), 'junction')
    return
  }

  runScript('scripts/setup.mjs', checkout)
  packageSources.push(checkout)
}

function build({ isProgramOnly }: Release, checkout: string): void {
  const script = join(checkout, 'scripts/build.ts')
  if (isProgramOnly) writeFileSync(script, readFileSync(script, 'utf8').replaceAll(STEPS_BESIDE_PROGRAM, ''))

  runScript(script, checkout)
}

function runScript(script: string, cwd: string): void {
  execFileSync(process.execPath, [script], { cwd, stdio: ['ignore', 2, 2] })
}

/** Unlike `rmSync`, this deletes several files at a time, which is many times faster on a disk that discards the blocks of each. */
function remove(directory: string): Promise<void> {
  return rm(directory, { recursive: true, force: true })
}

const releases = JSON.parse(process.argv[2] as string) as Release[]
const checkouts = mkdtempSync(join(tmpdir(), 'p2p-core-checkouts-'))
try {
  for (const [index, release] of releases.entries()) await installOnce(release, join(checkouts, `${index}`))
} finally {
  await remove(checkouts)
}

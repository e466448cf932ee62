/* Builds the previous release from the git history and installs it outside the checkout, for the tests that upgrade from it. */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { install, lockedPackages } from './install-program.ts'

const root = resolve(import.meta.dirname, '..')

/** Update this after each release (docs/internals/checklists/release.md). */
export const PREVIOUS_RELEASE = { version: '3.19.2', commit: 'a686bb1c7af5881def39802b00c34d144d436e2e' }
/** The last release without image advisories, `x-p2p-login` and writable mounted files. */
export const RELEASE_3_14 = { version: '3.14.2', commit: 'd4d86facb1ecd7800b39c2267d7ff9ab40f3e957' }
/** The first release with `p2p setup` and the key `database`. */
export const RELEASE_3_8 = { version: '3.8.0', commit: '27ae81d5a96244e65b557aa39ebbe643e9fd296c' }
/** The last release whose services stop with the node process. */
export const RELEASE_WITHOUT_SHIM = { version: '3.4.0', commit: 'a50d66d806c68a33d7ed3143d410353634cc3bb7' }

/** Builds and installs an earlier release, unless an earlier run has. @returns the path of its `p2p` command */
export function previousRelease(release = PREVIOUS_RELEASE): string {
  const place = join(tmpdir(), `p2p-core-release-${release.commit}`)
  const command = join(place, 'node_modules/p2p-core/bin/p2p.cjs')
  if (existsSync(command)) return command
  const checkout = mkdtempSync(join(tmpdir(), 'p2p-core-checkout-'))
  try {
    checkOut(release, checkout)
    build(checkout)
    // A cleaner of temporary files may have left empty directories.
    if (!existsSync(command)) rmSync(place, { recursive: true, force: true })
    install(checkout, place)
  } finally {
    rmSync(checkout, { recursive: true, force: true })
  }
  return command
}

function checkOut({ version, commit }: typeof PREVIOUS_RELEASE, checkout: string): void {
  if (spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status !== 0) {
    throw new Error(
      `Cannot build release ${version}: commit ${commit} is not in the git history of ${root}. Use a full clone, or run: git fetch --unshallow`,
    )
  }
  const archive = join(checkout, 'source.tar')
  execFileSync('git', ['archive', '--output', archive, commit], { cwd: root })
  execFileSync('tar', ['-xf', archive, '-C', checkout])
}

/** Uses this checkout's packages if they include all that the release has locked. Otherwise the release installs its own. */
function build(checkout: string): void {
  const ours = lockedPackages(root)
  const canShare = Object.entries(lockedPackages(checkout)).every(
    ([path, { version }]) => path === '' || ours[path]?.version === version,
  )
  if (canShare) symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'), 'junction')
  const args = canShare ? ['scripts/build.ts'] : ['scripts/setup.mjs', '--build']
  execFileSync(process.execPath, args, { cwd: checkout, stdio: ['ignore', 2, 2] })
}

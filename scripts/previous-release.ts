/* The earlier releases that tests run. Each is built from the git history once, and installed outside the checkout. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export interface Release {
  version: string
  /** The full hash. */
  commit: string
  /** Leaves out the dashboard, the scripts of the API pages and the type declarations, which take most of a build's time. */
  isProgramOnly?: boolean
}

/** The last release in which projects heard each other's events by default. */
export const RELEASE_3_20 = { version: '3.20.0', commit: '3f0f45b1908932e34143bacc3ee0804f1fc130a7' }
/** Update this after each release (docs/internals/checklists/release.md). */
export const PREVIOUS_RELEASE = RELEASE_3_20
/** The last release below the version floor. */
export const RELEASE_3_19 = {
  version: '3.19.2',
  commit: 'a686bb1c7af5881def39802b00c34d144d436e2e',
  isProgramOnly: true,
}
/** The first release with `p2p setup` and the key `database`. */
export const RELEASE_3_8 = { version: '3.8.0', commit: '27ae81d5a96244e65b557aa39ebbe643e9fd296c' }
/** The last release whose services stop with the node process. */
export const RELEASE_WITHOUT_SHIM = {
  version: '3.4.0',
  commit: 'a50d66d806c68a33d7ed3143d410353634cc3bb7',
  isProgramOnly: true,
}

/** Builds and installs an earlier release, unless an earlier run has. @returns the path of its `p2p` command */
export function previousRelease(release: Release = PREVIOUS_RELEASE): string {
  installReleases([release])
  return commandOf(release)
}

/** Builds those that are missing. Releases of one call share their packages where their lock files allow it, so list the newest first. */
export function installReleases(releases: readonly Release[]): void {
  const missing = releases.filter((release) => !existsSync(commandOf(release)))
  if (missing.length === 0) return

  const args = [join(import.meta.dirname, 'build-releases.ts'), JSON.stringify(missing)]
  execFileSync(process.execPath, args, { stdio: ['ignore', 2, 2] })
}

/** Returns the directory that a release is installed in. */
export function placeOf({ commit, isProgramOnly }: Release): string {
  return join(tmpdir(), `p2p-core-release-${commit}${isProgramOnly ? '-program' : ''}`)
}

/** Returns the path of a release's `p2p` command, which exists only once the installation is complete. */
export function commandOf(release: Release): string {
  return join(placeOf(release), 'node_modules/p2p-core/bin/p2p.cjs')
}

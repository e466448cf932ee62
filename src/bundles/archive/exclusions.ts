import { isCredentialName } from '../../base/secrets/credential-name.ts'

/* The dashboard packs folders using these rules too, so this file must not depend on Node.js. */

/** Name of a bundle's first entry, which is its manifest. The file has the same name in the unpacked folder. */
export const BUNDLE_MANIFEST_NAME = 'p2p-bundle.json'

/**
 * How a folder is packed:
 * - `usual`: the service's own folder. Tests and development packages are excluded.
 * - `whole`: a folder listed under "files" in manifest.json, or build output.
 * - `package`: an installed package, unmodified.
 */
export type PackMode = 'usual' | 'whole' | 'package'

/**
 * Matches state and cache files created by tools and operating systems. They are often large and no program needs them at run time, so they
 * are excluded silently.
 */
const TOOL_FILES = new RegExp(
  `^(${[
    '\\.git.*|\\.hg|\\.svn|\\.DS_Store|Thumbs\\.db',
    '\\.(idea|vscode|vs|editorconfig|settings|metadata|p2p)',
    '\\.(cache|parcel-cache|turbo|nx|angular|nyc_output|npm|yarn|pnpm-store)|__pycache__|\\.\\w+_cache',
    '\\.(tox|eggs|ipynb_checkpoints|gradle|m2|mvn|cargo|dart_tool|terraform|vagrant|serverless|aws-sam)',
  ].join('|')})$`,
)
export const PROJECT_FILES = ['p2p.yaml', 'p2p.yml']
/** Configuration for `p2p dev`. */
export const DEVELOPMENT_CONFIG = 'config.dev.yaml'
const TESTS = /^__tests__$|\.(test|spec)\.[cm]?[jt]sx?$/
/** The cache that `next build` reuses between builds. */
const BUILD_CACHE = /(^|\/)\.next\/cache$/

/**
 * Decides whether a path is excluded. Returns `silent` if no program could need the path, `reported` if the exclusion should be reported to the
 * user, and undefined if the path is packed.
 */
export function exclusionOf(path: string, packing: PackMode): 'silent' | 'reported' | undefined {
  const name = path.slice(path.lastIndexOf('/') + 1)
  if (name === BUNDLE_MANIFEST_NAME || name === DEVELOPMENT_CONFIG || name === '.git') return 'silent'
  if (packing === 'package') return undefined
  if (TOOL_FILES.test(name) || BUILD_CACHE.test(path)) return 'silent'
  if (isCredentialName(name) || (packing === 'usual' && TESTS.test(name))) return 'reported'
  return undefined
}

/** Whether a folder may be skipped without an error if it cannot be packed. This is true of folders that few services need. */
export function isOptional(name: string): boolean {
  return name.startsWith('.') || name === 'test' || name === 'tests' || name === 'coverage'
}

/* Finds missing submodules and Git LFS files, which CI systems do not fetch by default. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, posix, relative, sep } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import type { Manifest } from '../../service/index.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { exclusionOf, isOptional } from '../../bundles/archive/exclusions.ts'
import { git, isInCheckout } from './git.ts'
import type { PackedFile } from '../../bundles/archive/packed-file.ts'

/** What is wrong with a path, and the fix, by the `reason` of the error. */
export const CHECKOUT_GAPS = {
  'missing-submodule':
    'is a git submodule that is not checked out. Run "git submodule update --init --recursive" (for actions/checkout, set "submodules: recursive")',
  'lfs-pointer':
    'is a Git LFS pointer instead of the file. Run "git lfs install && git lfs pull" (for actions/checkout, set "lfs: true")',
} as const

/** The format of a pointer (Git LFS specification), which is smaller than 1,024 bytes. */
const LFS_POINTER =
  /^version https:\/\/git-lfs\.github\.com\/spec\/v1\r?\n(ext-.*\r?\n)*oid sha256:[0-9a-f]{64}\r?\nsize \d+\s*$/
const POINTER_BYTES_MIN = 120
const POINTER_BYTES_MAX = 1_023
/** Checking out again would not change an installed package. */
const IN_PACKAGE = /(^|\/)(node_modules|site-packages)\//
const GITLINK = /(?<=^|\0)160000 \S+ \d\t([^\0]+)/g

export function isLfsPointer({ path, sizeBytes, peek }: PackedFile): boolean {
  if (sizeBytes < POINTER_BYTES_MIN || sizeBytes > POINTER_BYTES_MAX || IN_PACKAGE.test(path)) return false
  return LFS_POINTER.test(peek?.().toString('latin1') ?? '')
}

/** @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if one of the files is a Git LFS pointer */
export function refuseLfsPointers(files: readonly PackedFile[]): void {
  const pointer = files.find(isLfsPointer)
  if (pointer) throw gapError('lfs-pointer', pointer.path)
}

/**
 * Returns the submodules that are not checked out, relative to the folder, which is `.` if it is one itself.
 * @param folder a real path
 * @returns also those outside the folder, which start with `..`
 */
export async function missingSubmodules(folder: string): Promise<string[]> {
  const known = new Set<string>()
  const add = (path: string): void => {
    if (known.has(path)) return
    known.add(path)
    for (const inner of declaredIn(path)) add(inner)
  }
  // Reading `.gitmodules` also works where git is missing or distrusts the checkout's owner, as in many CI containers.
  const isCheckout = isInCheckout(folder)
  for (let parent = folder; ; parent = dirname(parent)) {
    for (const path of declaredIn(parent)) add(path)
    if (!isCheckout || existsSync(join(parent, '.git'))) break
  }
  // Only the index shows a repository that was added with `git add`.
  const index = isCheckout ? await git(folder, 'ls-files', '-z', '--stage').catch(() => '') : ''
  for (const [, path = ''] of index.matchAll(GITLINK)) add(join(folder, path, '.'))
  const paths = [...known].filter(isEmpty).map((path) => relative(folder, path).split(sep).join('/') || '.')
  return [...new Set(paths)].map((path) => path.normalize('NFC')).sort()
}

/** Returns the absolute paths in a folder's `.gitmodules`. */
function declaredIn(folder: string): string[] {
  const text = tryOr(() => readFileSync(join(folder, '.gitmodules'), 'utf8'), '')
  return Array.from(text.matchAll(/^\s*path\s*=\s*"?(.+?)"?\s*$/gm), ([, path = '']) => join(folder, path))
}

/** Git creates an empty folder for each submodule. One without a folder is no longer in the commit. */
function isEmpty(path: string): boolean {
  return tryOr(() => readdirSync(path).every((name) => name === '.git' || name === '.DS_Store'), false)
}

/**
 * Checks the submodules of a service's folder.
 * @param missing the result of {@link missingSubmodules}
 * @param listed "files" in the manifest
 * @returns warnings about those that would not be packed, but that a build may have needed
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if one would be packed
 */
export async function checkSubmodules(
  folder: string,
  missing: readonly string[],
  listed: Manifest['files'],
): Promise<string[]> {
  const entries = Array.isArray(listed) ? listed.map(String) : []
  const pathOf = (entry: string): string => posix.join(entry.replace(/^!/, ''), '.').normalize('NFC')
  const excluded = entries.filter((entry) => entry.startsWith('!')).map(pathOf)
  const named = entries.filter((entry) => !entry.startsWith('!')).map(pathOf)
  const isIn = (path: string, parent: string): boolean => `${path}/`.startsWith(`${parent}/`)
  const isNamed = (path: string): boolean => named.some((root) => isIn(path, root) || isIn(root, path))
  const isIncidental = (path: string): boolean =>
    path !== '.' && path.split('/').some((name) => isOptional(name) || exclusionOf(name, 'usual') !== undefined)
  const outside = missing.filter((path) => path.startsWith('../'))
  const wanted = missing
    .filter((path) => !outside.includes(path) && !excluded.some((parent) => isIn(path, parent)))
    .filter((path) => isNamed(path) || !isIncidental(path))
  const packed = wanted.find((path) => named.length === 0 || named.includes('.') || isNamed(path))
  if (packed !== undefined) throw gapError('missing-submodule', packed)
  // A folder that git ignores was built from the rest of the checkout.
  const isBuilt = outside.length > 0 && (await git(folder, 'check-ignore', '.').catch(() => '')) !== ''
  return [...wanted, ...(isBuilt ? outside : [])].map(
    (path) => `Warning: the build may be incomplete, because ${path} ${CHECKOUT_GAPS['missing-submodule']}`,
  )
}

function gapError(reason: keyof typeof CHECKOUT_GAPS, path: string): Error {
  const exclusion = path === '.' ? '' : `, or exclude it with "files": ["!${path}"]`
  return invalidFolder(reason, path, `${CHECKOUT_GAPS[reason]}${exclusion}.`)
}

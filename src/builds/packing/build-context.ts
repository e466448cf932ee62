import { lstatSync, readdirSync } from 'node:fs'
import { readFile, realpath } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { tryOr } from '../../base/try-or.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { CHECKOUT_GAPS, isLfsPointer, missingSubmodules } from './incomplete-checkout.ts'
import { fileOnDisk } from '../../bundles/archive/packed-file.ts'

interface ContextRules {
  isIgnored: (path: string) => boolean
  /** Returns the pattern that excludes a path. */
  ruleFor: (path: string) => string | undefined
  hasExceptions: boolean
}

interface IgnoreRule {
  glob: string
  /** Matches a path and everything below it. */
  pattern: RegExp
  isException: boolean
}

/**
 * Checks that the files that an engine would build an image from are checked out. A context that does not exist is left to the engine.
 * @param dockerfile its path, because it may have an ignore file of its own
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID
 */
export async function checkBuildContext(context: string, dockerfile?: string): Promise<void> {
  const root = await realpath(context).catch(() => undefined)
  if (root === undefined) return
  const { isIgnored, hasExceptions } = await contextRules(root, dockerfile)
  const refusal = (gap: keyof typeof CHECKOUT_GAPS, path: string): Error => {
    const sentence = `${CHECKOUT_GAPS[gap]}${path === '.' ? '' : ', or add it to .dockerignore'}.`
    return invalidFolder('build-context', join(context, path), sentence)
  }
  const submodule = (await missingSubmodules(root)).find(
    (path) => path === '.' || !(path.startsWith('../') || isIgnored(path)),
  )
  if (submodule !== undefined) throw refusal('missing-submodule', submodule)
  const checkFolder = async (folder: string): Promise<void> => {
    await nextTurn()
    // What cannot be read is left to the engine too, which fails only if the build needs it.
    for (const entry of tryOr(() => readdirSync(join(root, folder), { withFileTypes: true }), [])) {
      const path = posix.join(folder, entry.name)
      if (entry.name === '.git' || entry.name === 'node_modules') continue
      if (entry.isDirectory() && (hasExceptions || !isIgnored(path))) await checkFolder(path)
      if (entry.isFile() && !isIgnored(path) && isPointerAt(join(root, path), path)) throw refusal('lfs-pointer', path)
    }
  }
  await checkFolder('.')
}

/** Reads the ignore file of a Dockerfile, or else that of its context. */
export async function contextRules(root: string, dockerfile: string | undefined): Promise<ContextRules> {
  const rules = await ignoreRules([
    ...(dockerfile === undefined ? [] : [`${dockerfile}.dockerignore`]),
    join(root, '.dockerignore'),
    join(root, '.containerignore'),
  ])
  const ruleFor = (path: string): string | undefined => {
    const rule = rules.findLast(({ pattern }) => pattern.test(path))
    return rule?.isException ? undefined : rule?.glob
  }
  return {
    isIgnored: (path) => ruleFor(path) !== undefined,
    ruleFor,
    hasExceptions: rules.some(({ isException }) => isException),
  }
}

function isPointerAt(absolute: string, path: string): boolean {
  return tryOr(() => isLfsPointer(fileOnDisk(path, absolute, lstatSync(absolute))), false)
}

/** Reads the first of the files that exists. */
async function ignoreRules(files: readonly string[]): Promise<IgnoreRule[]> {
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8').catch(() => undefined)))
  return (texts.find((text) => text !== undefined) ?? '')
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'))
    .flatMap((line) => {
      const glob = posix.join('.', line.replace(/^!\s*/, ''), '.')
      const source = glob.replaceAll(/\*\*\/?|\[[^\]]+\]|\\.|[^\w/]/gu, (token) => WILDCARDS[token] ?? literal(token))
      const pattern = tryOr(() => new RegExp(`^${source}(/|$)`), undefined)
      return pattern ? { glob, pattern, isException: line.startsWith('!') } : []
    })
}

const WILDCARDS: Readonly<Record<string, string>> = { '**/': '(.*/)?', '**': '.*', '*': '[^/]*', '?': '[^/]' }

/** A character class is the same in a regular expression. */
function literal(token: string): string {
  return /^\[.+\]$/.test(token) ? token : token.replace(/^\\(?=.)/, '').replace(/[.*+?^${}()|[\]\\]/, '\\$&')
}

/*
 * Finds the packages in other folders that are a part of a service, and so are installed and deployed with it. A program's
 * build can read the rest of its repository anyway, so do not add what only a build needs.
 */
import { realpathSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { has, matches, names, statsOf, text } from '../detect/project.ts'
import { settingOf } from '../detect/settings-files.ts'
import { pythonSiblings } from '../python/local-files.ts'
import { embeddedFrontends } from '../generators/frontends.ts'
import { goSiblings } from './go-modules.ts'
import { javaSiblings } from './java-modules.ts'
import { npmSiblings } from './npm-packages.ts'
import { foldersAbove } from './repository.ts'

/**
 * Lists the folders and files that a folder's build files refer to, relative to it or absolute. They need not exist,
 * and may be inside it. Each folder that is found is searched in turn.
 */
type SiblingFinder = (folder: string) => string[]

export interface Siblings {
  /** The innermost folder that contains the service and all that it needs. */
  root: string
  /** The real paths of the service's folder and of all that it needs. */
  needed: string[]
  /** The paths that it refers to, but that are outside its repository. */
  outside: string[]
}

const NEEDED_MAX = 256

const FINDERS: readonly SiblingFinder[] = [
  goSiblings,
  javaSiblings,
  pythonSiblings,
  embeddedFrontends,
  gemSiblings,
  composerSiblings,
  npmSiblings,
]

/**
 * Follows a folder's references, but never out of its repository, because the files that it finds are uploaded.
 * @param folder a real path
 * @param workspace a folder above it that is needed in any case
 */
export function findSiblings(folder: string, workspace = folder): Siblings {
  const top = foldersAbove(folder).at(-1) ?? folder
  const needed = new Set([folder, workspace])
  const outside = new Set<string>()

  // The loop also visits the paths that it adds.
  for (const each of needed) {
    for (const path of referencesOf(each)) {
      if (!isWithin(path, top)) outside.add(path)
      else if (needed.size < NEEDED_MAX) needed.add(path)
    }
  }

  let root = folder
  for (const path of needed) {
    while (!isWithin(path, root)) root = dirname(root)
  }

  return { root, needed: [...needed], outside: [...outside] }
}

function referencesOf(folder: string): string[] {
  if (!statsOf(folder, '.')?.isDirectory()) return []

  return FINDERS.flatMap((find) => find(folder))
    .map((path) => resolve(folder, path))
    .filter((path) => has(path, ''))
    .map((path) => realpathSync(path))
}

function gemSiblings(folder: string): string[] {
  const gemfile = text(folder, 'Gemfile').replaceAll(/^[ \t]*#.*/gm, '')
  const written = matches(gemfile, /\b(?:path|eval_gemfile)(?::| *=>)?[ (]*(?:File\.expand_path\()?["'](\.[^"'\n]+)/g)
  // The lock file also has the paths that the Gemfile computes.
  const locked = matches(text(folder, 'Gemfile.lock'), /^PATH\n +remote: (.+)/gm)
  return [...written, ...locked]
}

function composerSiblings(folder: string): string[] {
  const repositories = settingOf(folder, 'composer.json', 'repositories') ?? []

  return Object.values(repositories as Record<string, { type?: unknown; url?: unknown } | null>)
    .flatMap((each) => (each?.type === 'path' ? expandGlob(folder, String(each.url)) : []))
    .filter((path) => has(path, 'composer.json'))
}

function expandGlob(folder: string, pattern: string): string[] {
  let found = [folder]
  for (const part of pattern.split('/')) {
    const [prefix = '', suffix] = part.split('*')
    const matching = (path: string): string[] =>
      suffix === undefined
        ? [part]
        : names(path, '.').filter((name) => name.startsWith(prefix) && name.endsWith(suffix))
    found = found.flatMap((path) => matching(path).map((name) => resolve(path, name))).slice(0, NEEDED_MAX)
  }
  return found
}

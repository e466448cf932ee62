import { homedir } from 'node:os'
import { dirname, relative, sep } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { PROJECT_FILES } from '../../bundles/archive/exclusions.ts'
import { has } from '../detect/project.ts'

/** Without git or a project file, nothing marks the top of a repository. This is enough for `services/shop/api`. */
const UNMARKED_LEVELS_MAX = 3

/** Lists the folders above this one that belong to its repository, the nearest first. */
export function foldersAbove(folder: string): string[] {
  const chain = chainFrom(folder)
  const top = repositoryOf(folder)
  if (top !== undefined) return chain.slice(1, chain.indexOf(top) + 1)

  return chain.slice(1, UNMARKED_LEVELS_MAX + 1).filter((each) => !isWithin(homedir(), each))
}

/** Returns the top of the checkout that a folder is in or, without git, the nearest folder with a project file. */
export function repositoryOf(folder: string): string | undefined {
  const chain = chainFrom(folder)
  const isProject = (each: string): boolean => PROJECT_FILES.some((file) => has(each, file))
  return chain.find((each) => has(each, '.git')) ?? chain.find(isProject)
}

function chainFrom(folder: string): string[] {
  const chain = [folder]
  for (let at = folder; at !== dirname(at); at = dirname(at)) chain.push(dirname(at))
  return chain
}

/** Returns the way from one folder to another, with "/" as the separator, or "." if they are the same. */
export function pathFrom(folder: string, to: string): string {
  return relative(folder, to).split(sep).join('/') || '.'
}

/* Decides whether a developer's virtual environment can replace the packages that a node would install. */
import { globSync } from 'node:fs'
import { basename, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { has, matches, statsOf, text } from '../detect/project.ts'
import { pythonSourceFiles } from '../packing/check-reach.ts'
import { normalised, pythonRequirements } from '../packing/requirements.ts'
import { pathsInList } from './local-files.ts'

const REQUIREMENTS = 'requirements.txt'

interface Distribution {
  name: string
  version: string
  requires: string[]
  /** Its top-level modules and packages. */
  modules: string[]
  /** Says where it was installed from, unless that was an index. */
  origin: string
}

/**
 * Compares a virtual environment with a Python service's requirements.txt.
 * @returns why the service would run differently in it; undefined if it is ready
 */
export function environmentMismatch(folder: string, environment: string): string | undefined {
  if (!has(folder, REQUIREMENTS)) return undefined
  const installed = distributionsIn(environment)

  const local = pathsInList(folder, REQUIREMENTS)
    .filter((path) => /\.(whl|gz|zip)$/.test(path) || has(path, 'pyproject.toml') || has(path, 'setup.py'))
    .map(
      (path) => installed.find(({ origin }) => origin.includes(`${pathToFileURL(path).href}"`))?.name ?? basename(path),
    )
  // A requirement with a marker may be for another platform.
  const optional = matches(text(folder, REQUIREMENTS), /^(\w[\w.-]*)[^#\n]*;/gm)
  const named = pythonRequirements(folder, REQUIREMENTS).filter((name) => !statsOf(folder, name)?.isFile())
  const byName = (name: string) => installed.find((each) => each.name === normalised(name))
  const missing = [...named, ...local].find((name) => !byName(name) && !optional.includes(name))
  if (missing !== undefined) return `it lacks ${missing}`

  for (const [, name = '', version] of text(folder, REQUIREMENTS).matchAll(
    /^(\w[\w.-]*)(?:\[.*\])? *== *([\w.]+)\s*(?:[#\\]|$)/gm,
  )) {
    const found = byName(name)?.version
    if (found?.replace(/(\.0)+$/, '') !== version?.replace(/(\.0)+$/, ''))
      return `it has ${name} ${found}, not ${version}`
  }

  const needed = new Set([...named, ...local].flatMap((name) => byName(name) ?? []))
  // The loop also visits the distributions that it adds.
  for (const { requires } of needed) for (const each of requires.flatMap((name) => byName(name) ?? [])) needed.add(each)

  const provided = new Set([...needed].flatMap(({ modules }) => modules))
  const imported = [...pythonSourceFiles(folder)].flatMap((file) =>
    matches(text(file, ''), /^\s*(?:from|import) +(\w+)/gm),
  )
  const extra = installed.find(({ modules }) => modules.some((name) => imported.includes(name) && !provided.has(name)))
  return extra && `the code imports ${extra.name} from it, which ${REQUIREMENTS} does not list`
}

function distributionsIn(environment: string): Distribution[] {
  return globSync('lib/python*/site-packages/*.dist-info', { cwd: environment }).map((path) => {
    const info = join(environment, path)
    const [name = '', version = ''] = basename(path, '.dist-info').split('-')
    return {
      name: normalised(name),
      version,
      requires: matches(text(info, 'METADATA'), /^Requires-Dist: *([\w.-]+)/gm),
      modules: [...new Set(matches(text(info, 'RECORD'), /^(\w+)(?:\/|\.py,)/gm))],
      origin: text(info, 'direct_url.json'),
    }
  })
}

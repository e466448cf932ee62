import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { hasPythonService } from '../../builds/detect/detect-service.ts'
import { MAIN_FILES } from '../../runtime/index.ts'
import { readSource, sourceFilesOf } from '../../service/index.ts'

const CALLS_MAX = 512
/** `.name` or `['name']`. */
const MEMBER = String.raw`\s*(?:\??\.\s*[\w$]+|\[\s*['"][\w.-]+['"]\s*\])`
const THROUGH_PROXY = new RegExp(String.raw`\bproxy(?:\([^()]*\))?((?:${MEMBER})+)(\s*\()?`, 'g')

/**
 * Lists the siblings that a service's source calls, as `service/method`, or as `service` where the method is not written out. The
 * coordinator orders rollouts by this and by the calls that it has seen. Calls through computed names are missed.
 * @param names each service's name in the cluster, by its key
 */
export function siblingCalls(folder: string, names: ReadonlyMap<string, string>): string[] {
  const siblings = new Set(names.values())
  const calls = new Set<string>()
  for (const source of sourcesOf(folder)) {
    for (const [, path = '', isCalled] of source.matchAll(THROUGH_PROXY)) {
      const [name = '', ...rest] = path.match(/[\w$-]+/g) ?? []
      const service = names.get(name) ?? name
      if (siblings.has(service)) calls.add(isCalled && rest.length > 0 ? `${service}/${rest.at(-1)}` : service)
    }
  }
  return [...calls].sort().slice(0, CALLS_MAX)
}

/** Of a Python service, only the modules beside main.py are read. */
export function sourcesOf(folder: string): string[] {
  if (hasPythonService(folder)) {
    const files = readdirSync(folder, { withFileTypes: true }).filter((entry) => entry.isFile())
    const modules = files.filter(({ name }) => /^(?!test_).*\.py$/.test(name))
    return modules.map(({ name }) => readFileSync(join(folder, name), 'utf8'))
  }

  const main = MAIN_FILES.map((name) => join(folder, name)).find((path) => existsSync(path))
  return main === undefined ? [] : [...sourceFilesOf(main)].map((file) => readSource(file))
}

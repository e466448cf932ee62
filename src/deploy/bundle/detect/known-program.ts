import { join } from 'node:path'
import { goProgram, javaProgram } from './compiled-apps.ts'
import { builtApp, nextApp, nodeApp } from './node-apps.ts'
import { phpSite } from './php-site.ts'
import { procfileApp } from './procfile.ts'
import { type LookupResult, has, isRunnable, names } from './project.ts'
import { pythonApp } from './python-apps.ts'

/**
 * Detects the server in a folder from the files that frameworks and builds produce, without running any code. The server listens on the
 * address and port given in HOST and PORT.
 * @param folder an absolute path
 * @returns undefined if no server is recognised
 */
export function knownProgram(folder: string): LookupResult {
  // A framework's build output takes precedence over the start commands that the project defines.
  const built = nextApp(folder) ?? builtApp(folder)
  if (isRunnable(built)) return built
  const declared = procfileApp(folder)
  if (declared) return declared
  const node = built ?? nodeApp(folder)
  const others = [pythonApp, phpSite, goProgram, javaProgram, rubyApp].flatMap((detect) => detect(folder) ?? [])
  // A Node.js app with a start script is a candidate even if it has not been built yet. Otherwise a helper script written in another language
  // might be deployed instead of the app.
  const candidates = [...(node ? [node] : []), ...others.filter(isRunnable)]
  if (candidates.length <= 1) return candidates[0] ?? others[0]
  const kinds = candidates.map((each) => (isRunnable(each) ? `${each.name} (${each.why})` : each.name))
  const first = `It could be ${kinds.join(' or ')}. Choose with "exec" in manifest.json, or with a "web:" line in a Procfile`
  return { name: 'ambiguous', first }
}

function rubyApp(folder: string): LookupResult {
  if (!has(folder, 'config.ru')) return undefined
  const first = 'Specify its server in a Procfile, such as "web: bundle exec puma -b tcp://127.0.0.1:$PORT"'
  return { name: 'a Ruby program', first }
}

/** Lists the subfolders of a monorepo that look deployable. */
export function projectsBelow(folder: string): string[] {
  const nested = ['apps', 'packages', 'services'].flatMap((group) =>
    names(folder, group).map((name) => `${group}/${name}`),
  )
  return [...names(folder, '.'), ...nested].filter(
    (path) =>
      path !== 'node_modules' &&
      (['index.html', 'main.ts', 'manifest.json'].some((file) => has(folder, `${path}/${file}`)) ||
        knownProgram(join(folder, path)) !== undefined),
  )
}

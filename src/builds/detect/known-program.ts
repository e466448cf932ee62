import { join } from 'node:path'
import { wordsOf } from '../packing/ignored-files.ts'
import { goProgram, javaProgram } from './compiled-apps.ts'
import { builtApp, nextApp, nodeApp } from './node-apps.ts'
import { phpSite } from './php-site.ts'
import { procfileApp } from './procfile.ts'
import { type DetectedProgram, has, isRunnable, type KnownProgram, names, text } from './project.ts'
import { pythonApp } from './python-apps.ts'
import { RAILS_ENV } from './frameworks.ts'

/**
 * Detects the server in a folder from the files that frameworks and builds produce, without running any code. The server listens on the
 * address and port given in HOST and PORT.
 * @param folder an absolute path
 * @returns undefined if no server is recognised
 */
export function knownProgram(folder: string): DetectedProgram {
  const built = nextApp(folder) ?? builtApp(folder)
  const declared = procfileApp(folder)
  if (isRunnable(declared) && isRunnable(built)) return withBuild(declared, built)
  if (declared) return declared
  // A framework's build output takes precedence over the scripts in package.json.
  if (isRunnable(built)) return built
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

/** If a Procfile starts a framework's built server, adds the variables and files that the server needs. */
function withBuild(declared: KnownProgram, { exec, files, copies }: KnownProgram): KnownProgram {
  const [server = ''] = exec.args
  const words = wordsOf(declared.exec.args)
  if (!words.some((word) => word === server || word === `${server}/index.js`)) return declared
  const env = { ...exec.env, ...declared.exec.env }
  const needsOnlyBuild = declared.exec.command === 'node' && words.length === 1
  return {
    ...declared,
    exec: { ...declared.exec, env },
    ...(copies && { copies }),
    ...(files && needsOnlyBuild && { files }),
  }
}

export function rubyApp(folder: string): DetectedProgram {
  if (!has(folder, 'config.ru')) return undefined
  if (has(folder, 'bin/rails') && has(folder, 'config/application.rb')) {
    const env = { ...RAILS_ENV }
    const exec = { command: 'ruby', args: ['bin/rails', 'server', '-b', '127.0.0.1', '-p', '{port}'], env }
    const hint =
      'Rails needs the secret RAILS_MASTER_KEY or SECRET_KEY_BASE, because config/master.key is not packed. To migrate its database, set "release: ruby bin/rails db:prepare"'
    return { name: 'a Rails app', why: 'it has bin/rails', exec, hint }
  }
  if (/^ {4}puma \(|^gem ["']puma["']/m.test(text(folder, 'Gemfile.lock') || text(folder, 'Gemfile'))) {
    const args = ['exec', 'puma', '-b', 'tcp://127.0.0.1:{port}']
    return {
      name: 'a Rack app',
      why: 'it has config.ru and Puma',
      exec: { command: 'bundle', args, env: { RACK_ENV: 'production' } },
    }
  }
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

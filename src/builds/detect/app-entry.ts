import { posix } from 'node:path'
import { APP_ENTRY, type AppEntry } from '../contract/probe.ts'
import { dependencyNames } from './dependencies.ts'
import { procfileOf } from './procfile.ts'
import { isRunnable, shellScripts } from './project.ts'
import { djangoRoot, pythonApp } from './python-apps.ts'

const SERVER_CALL = /\b(?:gunicorn|uvicorn|daphne|hypercorn|granian|waitress-serve)[ \t][^\n;&|]*/
/** Matches `shop.wsgi`, `app:app` and `app:create_app("production")`, but no address. */
const TARGET =
  /(?<=\s["']?)(?!(?:python|unix|egg):)(?:[a-z_][\w.]*:[a-z_][\w.]*(?:\(.*?\))?|(?:\w+\.)*[aw]sgi)(?=["'\s]|$)/i
const ASSIGNMENT = /(?<=^|\s|--env=)([A-Z][A-Z\d_]*)=["']?([\w.:/,-]+)(?=["'\s;]|$)/g

/**
 * Finds how the server of a Django or Flask app loads it, without running any of its code.
 * @param command the service's own start command
 */
export function appEntry(folder: string, command = procfileOf(folder).get('web') ?? ''): AppEntry | undefined {
  const framework = frameworkIn(folder)
  if (framework === undefined) return undefined

  const scripts = shellScripts(folder, command.split(/\s+/))
  const startup = [command, ...scripts].join('\n').replaceAll(/^\s*#.*|\\\n/gm, ' ')
  const entry = entryIn(startup) ?? entryIn(detectedCommand(folder))
  const env = Object.fromEntries(Array.from(startup.matchAll(ASSIGNMENT), ([, name, value]) => [name, value]))

  return APP_ENTRY.safeParse({ framework, ...entry, env }).data
}

function frameworkIn(folder: string): AppEntry['framework'] | undefined {
  const dependencies = dependencyNames(folder)
  if (dependencies.includes('fastapi')) return undefined

  // Older Flask apps have a manage.py too.
  const usesFlask = dependencies.some((name) => /^flask(-|$)/.test(name))
  if (usesFlask && !dependencies.includes('django')) return 'Flask'
  return djangoRoot(folder) === undefined ? undefined : 'Django'
}

function detectedCommand(folder: string): string {
  const app = pythonApp(folder)
  return isRunnable(app) ? [app.exec.command, ...app.exec.args].join(' ') : ''
}

function entryIn(startup: string): Pick<AppEntry, 'target' | 'directory' | 'imports'> | undefined {
  const call = SERVER_CALL.exec(startup)
  const target = call && TARGET.exec(call[0])?.[0]
  if (!target) return undefined

  const [line] = call
  const option = (names: string): string | undefined =>
    new RegExp(`--(?:${names})[ =]["']?([\\w./,-]+)`).exec(line)?.[1]
  const entered = /\bcd ([\w.][\w./-]*)/.exec(startup.slice(0, call.index))?.[1] ?? '.'
  return {
    target: /--(factory|call)\b/.test(line) ? `${target}()` : target,
    directory: posix.join(entered, option('chdir') ?? '.'),
    imports: option('pythonpath|app-dir')?.split(',') ?? [],
  }
}

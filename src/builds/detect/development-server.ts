/* Detects how a folder runs from its source, without a build. */
import { dirname, join } from 'node:path'
import { readPackageJson } from '../packing/installed-packages.ts'
import { scriptRunner } from '../tool/javascript-commands.ts'
import { workspaceOf } from '../tool/source-files.ts'
import { expandScript } from './procfile.ts'
import { has, isRunnable, names, text } from './project.ts'
import { djangoRoot, pythonApp } from './python-apps.ts'

export interface DevelopmentServer {
  /** A shell command that listens on `{port}` or PORT. */
  line: string
  /** The evidence, as in "because it has manage.py". */
  why: string
  reloadsItself: boolean
}

const SCRIPTS = ['dev', 'start:dev', 'develop']
/** These ignore PORT, and need these options instead. */
const PORT_OPTIONS: readonly [command: RegExp, options: string][] = [
  [/^(vite( dev| serve)?|react-router dev|remix vite:dev)( -|$)/, '--host 127.0.0.1 --port {port} --strictPort'],
  [/^(astro dev|ng serve|nux[ti] dev|gatsby develop|docusaurus start)\b/, '--host 127.0.0.1 --port {port}'],
  [/^next( dev)?( -|$)/, '--hostname 127.0.0.1 --port {port}'],
]
const WATCHES =
  /\b(watch|nodemon|node-dev|ts-node-dev|tsnd|react-scripts|webpack|parcel|vite|next|nuxt)\b|\s(--hot|-w)\b/
const VIRTUAL_ENVIRONMENTS = ['.venv', 'venv', 'env']

/** @returns undefined if the folder starts as it does in production */
export function developmentServer(folder: string): DevelopmentServer | undefined {
  // In these projects, the scripts of package.json only build assets.
  return (
    djangoServer(folder) ??
    railsServer(folder) ??
    laravelServer(folder) ??
    flaskServer(folder) ??
    goServer(folder) ??
    scriptServer(folder)
  )
}

function djangoServer(folder: string): DevelopmentServer | undefined {
  const root = djangoRoot(folder)
  if (root === undefined) return undefined

  const script = root === '.' ? 'manage.py' : `${root}/manage.py`
  return { line: `python3 ${script} runserver 127.0.0.1:{port}`, why: `it has ${script}`, reloadsItself: true }
}

function railsServer(folder: string): DevelopmentServer | undefined {
  if (!has(folder, 'bin/rails')) return undefined
  return { line: 'ruby bin/rails server -b 127.0.0.1 -p {port}', why: 'it has bin/rails', reloadsItself: true }
}

function laravelServer(folder: string): DevelopmentServer | undefined {
  if (!has(folder, 'artisan')) return undefined
  // Without --no-reload, the server would not pass our variables on to the app.
  const line = 'php artisan serve --no-reload --host 127.0.0.1 --port {port}'
  return { line, why: 'it has artisan', reloadsItself: true }
}

/** A build adds gunicorn, so a developer's own environment often lacks it. */
function flaskServer(folder: string): DevelopmentServer | undefined {
  const app = pythonApp(folder)
  if (!isRunnable(app) || app.exec.command !== 'gunicorn' || app.exec.args.includes('--pythonpath')) return undefined
  if (!/\bflask\b/i.test([app.name, text(folder, 'requirements.txt'), text(folder, 'pyproject.toml')].join('\n')))
    return undefined

  const line = `python3 -m flask --app '${app.exec.args.at(-1)}' run --port {port}`
  return { line, why: app.why, reloadsItself: false }
}

function goServer(folder: string): DevelopmentServer | undefined {
  if (!has(folder, 'go.mod')) return undefined

  const commands = names(folder, 'cmd').filter((name) => has(folder, `cmd/${name}/main.go`))
  const main = has(folder, 'main.go') ? '.' : commands.length === 1 ? `./cmd/${commands[0]}` : undefined
  return main === undefined ? undefined : { line: `go run ${main}`, why: 'it has go.mod', reloadsItself: false }
}

function scriptServer(folder: string): DevelopmentServer | undefined {
  const { scripts = {} } = readPackageJson(folder)
  const name = SCRIPTS.find((each) => typeof scripts[each] === 'string')
  if (name === undefined || isRunnable(pythonApp(folder))) return undefined

  const script = expandScript(folder, String(scripts[name]))
  const last = (script.split('&&').at(-1) ?? '').trim().replace(/^(cross-env )?(\w+=\S* )*/, '')
  const options = PORT_OPTIONS.find(([command]) => command.test(last))?.[1]

  const runner = scriptRunner(workspaceOf(folder) ?? folder)
  const added = options === undefined ? '' : `${runner === 'npm' ? ' --' : ''} ${options}`
  return {
    line: `${runner} run ${name}${added}`,
    why: `package.json has the script "${name}"`,
    reloadsItself: options !== undefined || WATCHES.test(script),
  }
}

/**
 * Returns the directories with the commands that the user has installed for a folder, nearest first.
 * @param root the folder of the project, where the search ends
 */
export function installedCommands(folder: string, root: string): string[] {
  const folders = [folder]
  for (let at = folder; at !== root && at !== dirname(at) && at.startsWith(root); ) {
    at = dirname(at)
    folders.push(at)
  }

  const scripts = process.platform === 'win32' ? 'Scripts' : 'bin'
  return folders.flatMap((each) => [
    ...VIRTUAL_ENVIRONMENTS.filter((name) => has(each, `${name}/pyvenv.cfg`)).map((name) => join(each, name, scripts)),
    ...(has(each, 'node_modules/.bin') ? [join(each, 'node_modules/.bin')] : []),
  ])
}

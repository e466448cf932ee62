import { shellCommand } from '../../platform/os/index.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { isPackageCommand, NODE_ENV, SCRIPT_DEPTH_MAX, withoutNodemon } from './node-apps.ts'
import { phpServer } from './php-site.ts'
import { has, type KnownProgram, type DetectedProgram, parseCommand, text } from './project.ts'

/** Programs expected to be installed on the machine. Any other is left to a shell to find. */
const SERVERS =
  /^(gunicorn|uvicorn|hypercorn|daphne|waitress-serve|streamlit|flask|python3?|node|bundle|ruby|puma|java|php)$/
const NAME = 'a web app'
const WHY = 'its Procfile has a "web" line'

/** Parses the folder's Procfile into a map from process type to command line. */
export function procfileOf(folder: string): Map<string, string> {
  const lines = text(folder, 'Procfile').matchAll(/^([\w-]+)[ \t]*:[ \t]*(\S.*)$/gm)
  return new Map(Array.from(lines, ([, type = '', line = '']) => [type, line.trim()]))
}

/** Replaces the command `python` with `python3`, because many machines have only the latter. */
export function withPython3(line: string): string {
  return line.replaceAll(/(?<=^|&&\s*|;\s+|\bexec\s+)python(?=\s)/g, 'python3')
}

export function procfileReleaseCommand(folder: string): string | undefined {
  const line = procfileOf(folder).get('release')
  return line === undefined ? undefined : withPython3(line)
}

/** Replaces a line such as `npm run serve` with the script that it runs, so that the nodes need no package manager. */
export function expandScript(folder: string, line: string, depth = 0): string {
  const [, name] = /^(?:npm run(?:-script)?|npm(?= start$)|yarn(?: run)?|pnpm(?: run)?|bun run) (\S+)$/.exec(line) ?? []
  const { scripts = {} } = readPackageJson(folder)
  if (name === undefined || typeof scripts[name] !== 'string' || depth >= SCRIPT_DEPTH_MAX) return line
  const steps = [`pre${name}`, name, `post${name}`]
    .map((key) => scripts[key])
    .filter((step) => typeof step === 'string')
  // Only the package manager sets these variables.
  if (steps.some((step) => /\$\{?npm_/.test(step))) return line
  return steps
    .map((step) => expandScript(folder, step.trim(), depth + 1))
    .map((step) => (steps.length > 1 ? `(${step})` : step))
    .join(' && ')
}

/** Returns the Procfile's `web` process, or undefined if it has none. */
export function procfileApp(folder: string): DetectedProgram {
  const declared = procfileOf(folder).get('web')
  return declared === undefined ? undefined : programOfLine(folder, declared, PROCFILE)
}

interface LineOptions {
  /** Names the line in messages. */
  origin: string
  /** Whether the program gets a port. */
  listens: boolean
  /** Protects the parts of a shell line that only look like placeholders. */
  escape: (line: string) => string
}

const PROCFILE: LineOptions = { origin: `Its Procfile's "web" line`, listens: true, escape: escapePlaceholders }

/** Returns how to run a command line. A plain command runs without a shell. */
export function programOfLine(folder: string, declared: string, options: LineOptions): NonNullable<DetectedProgram> {
  const { origin, listens } = options
  const line = withoutNodemon(expandScript(folder, declared))
  if (options === PROCFILE && /\bhttp\.server\b/.test(line)) {
    const first = `${origin} runs http.server, which would publish the whole folder. To do that, put {"web":{"files":"."}} in manifest.json`
    return { name: NAME, first }
  }
  const { command: named, args: written, env } = parseCommand(line)
  // Heroku has the programs of a Go build in its PATH.
  const command = named !== '' && has(folder, 'go.mod') && has(folder, `bin/${named}`) ? `bin/${named}` : named
  if (/heroku-php-(apache2|nginx)$/.test(command)) {
    const last = written.at(-2)?.startsWith('-') ? undefined : written.at(-1)
    return phpServer(last?.replace(/\/$/, '') ?? '.', WHY)
  }
  const isOwn = command.includes('/') && has(folder, command)
  if (!SERVERS.test(command) && isPackageCommand(folder, command)) {
    const exec = {
      command: `./node_modules/.bin/${command}`,
      args: written.map(onLoopback),
      env: { ...NODE_ENV, ...env },
    }
    return { name: NAME, why: WHY, exec }
  }
  if (!isOwn && !SERVERS.test(command)) return shellApp(folder, line, options)
  const missing = written.find((word) => /^[^-/][^:]*\.(jar|py|[cm]?js)$/.test(word) && !has(folder, word))
  if (missing !== undefined) {
    const first = `${origin} needs ${missing}, which does not exist. Build the app or correct the line`
    return { name: NAME, first }
  }
  const args = written.map(onLoopback)
  const hasOption = (option: RegExp): boolean => !listens || args.some((word) => option.test(word))
  if (command === 'gunicorn' && !hasOption(/^(-b|--bind)/)) args.unshift('--bind', '127.0.0.1:{port}')
  if (/^(uvicorn|flask)$/.test(command) && !hasOption(/^(-p|--port)/)) args.push('--port', '{port}')
  if (command === 'streamlit' && !hasOption(/^--server\.port/)) args.push('--server.port', '{port}')
  const exec = {
    command: command === 'python' ? 'python3' : isOwn ? command.replace(/^(\.\/)?/, './') : command,
    args,
    env: { ...(command === 'node' && NODE_ENV), ...env },
  }
  const jar = command === 'java' ? args.find((word) => word.endsWith('.jar')) : undefined
  return { name: NAME, why: WHY, exec, ...(jar !== undefined && { files: [jar] }) }
}

/** Only the gateway should be able to reach the app. Otherwise the gateway's sign-in could be bypassed. */
function onLoopback(word: string): string {
  return word.replace(/(^|=)(0\.0\.0\.0(?=:|$)|(?=:\{port\}))/, (_, before: string) => `${before}127.0.0.1`)
}

/** Runs a line in a shell. Like a plain command, it is adjusted to listen only on the loopback address, and on the port that it is given. */
function shellApp(folder: string, written: string, { listens, escape }: LineOptions): KnownProgram {
  const line = withPython3(written)
    .replaceAll(/(?<=[\s="']|:\/\/)(0\.0\.0\.0(?![\w./])|(?=:\$\{?PORT\b))/g, '127.0.0.1')
    .replaceAll(/(?<=^|[\s(/])gunicorn(?=\s)(?![^;&|]*\s(-b|--bind))/g, 'gunicorn --bind 127.0.0.1:$$PORT')
  const env = {
    ...(has(folder, 'package.json') && NODE_ENV),
    ...(listens && /\buvicorn\b/.test(line) && { UVICORN_PORT: '{port}' }),
    ...(listens && /\bflask\b/.test(line) && { FLASK_RUN_PORT: '{port}' }),
    ...(listens && /\bstreamlit\b/.test(line) && { STREAMLIT_SERVER_PORT: '{port}' }),
  }
  // A Procfile is written for a POSIX shell, whichever system deploys it.
  return { name: NAME, why: WHY, line, exec: { ...shellCommand(escape(line), 'linux'), env } }
}

import { NODE_ENV } from './node-apps.ts'
import { phpServer } from './php-site.ts'
import { has, type KnownProgram, parseCommand, text } from './project.ts'

/** Programs expected to be installed on the machine. Commands such as `npm start` are left to language-specific detection. */
const SERVERS =
  /^(gunicorn|uvicorn|hypercorn|daphne|waitress-serve|streamlit|flask|python3?|node|bundle|ruby|puma|java|php)$/

/** Parses the folder's Procfile into a map from process type to command line. */
export function procfileOf(folder: string): Map<string, string> {
  const lines = text(folder, 'Procfile').matchAll(/^([\w-]+)[ \t]*:[ \t]*(\S.*)$/gm)
  return new Map(Array.from(lines, ([, type = '', line = '']) => [type, line.trim()]))
}

/** Returns the Procfile's `release` command. As in the `web` line, `python` becomes `python3`, because many machines have only the latter. */
export function procfileRelease(folder: string): string | undefined {
  return procfileOf(folder)
    .get('release')
    ?.replaceAll(/(?<=^|&&\s*|;\s+)python(?=\s)/g, 'python3')
}

/**
 * Returns the Procfile's `web` process. Returns undefined if there is no such process, or if its command needs a shell or refers to a missing
 * file.
 */
export function procfileApp(folder: string): KnownProgram | undefined {
  const why = 'its Procfile has a "web" line'
  const { command, args: written, env } = parseCommand(procfileOf(folder).get('web') ?? '')
  if (/heroku-php-(apache2|nginx)$/.test(command)) {
    const last = written.at(-2)?.startsWith('-') ? undefined : written.at(-1)
    return phpServer(last?.replace(/\/$/, '') ?? '.', why)
  }
  const isOwn = command.includes('/') && has(folder, command)
  const isMissing = written.some((word) => /^[^-].*\.(jar|py|[cm]?js)$/.test(word) && !has(folder, word))
  // Reject `http.server`, because Python's file server would publish the whole folder.
  if ((!isOwn && !SERVERS.test(command)) || isMissing || written.includes('http.server')) return undefined
  // Only the gateway should be able to reach the app. Otherwise the gateway's sign-in could be bypassed.
  const args = written.map((word) =>
    word.replace(/(^|=)(0\.0\.0\.0(?=:|$)|(?=:\{port\}))/, (_, before: string) => `${before}127.0.0.1`),
  )
  const hasOption = (option: RegExp): boolean => args.some((word) => option.test(word))
  if (command === 'gunicorn' && !hasOption(/^(-b|--bind)/)) args.unshift('--bind', '127.0.0.1:{port}')
  if (/^(uvicorn|flask)$/.test(command) && !hasOption(/^(-p|--port)/)) args.push('--port', '{port}')
  if (command === 'streamlit' && !hasOption(/^--server\.port/)) args.push('--server.port', '{port}')
  const exec = {
    command: command === 'python' ? 'python3' : isOwn ? command.replace(/^(\.\/)?/, './') : command,
    args,
    env: { ...(command === 'node' && NODE_ENV), ...env },
  }
  const jar = command === 'java' ? args.find((word) => word.endsWith('.jar')) : undefined
  return { name: 'a web app', why, exec, ...(jar !== undefined && { files: [jar] }) }
}

import { shellWord } from '../../base/text/shell-words.ts'
import { unbuildableError } from '../../bundles/archive/bundle-error.ts'
import { goModuleName } from '../detect/compiled-apps.ts'
import { rubyApp } from '../detect/known-program.ts'
import { phpSite } from '../detect/php-site.ts'
import { procfileOf } from '../detect/procfile.ts'
import { isRunnable, type DetectedProgram } from '../detect/project.ts'
import { pythonApp } from '../detect/python-apps.ts'
import type { Language } from '../detect/runtime-pins.ts'

const APACHE = 'apache2-foreground'
/** Heroku's servers, and those for development, up to the end of their command. Apache replaces them. */
const PHP_SERVER =
  /(?:\$\(composer config bin-dir\))?\S*heroku-php-(?:apache2|nginx)\b[^;&|]*|\bphp (?:artisan serve|-S)\b(?![^;&|]*\.php)[^;&|]*/
/** What makes a server listen on all addresses and on PORT, unless it has such an option. */
const LISTEN_OPTIONS: readonly [server: string, option: RegExp, added: string][] = [
  ['gunicorn|hypercorn', /\s(-b|--bind)/, '--bind 0.0.0.0:$PORT'],
  ['puma', /\s(-[bpC]|--(bind|port|config))/, '--port $PORT'],
  ['uvicorn|rackup|flask(?: --app \\S+)? run', /\s(-[ho]\b|--host)/, '--host 0.0.0.0'],
  ['uvicorn|rackup|flask(?: --app \\S+)? run|fastapi run|daphne', /\s(-p|--port)/, '--port $PORT'],
  ['daphne', /\s(-b|--bind)/, '--bind 0.0.0.0'],
  ['streamlit run', /\s--server\.port/, '--server.port $PORT'],
]

/** Returns the shell command that starts an app's web server in its container, or undefined if it has none. */
export function startLine(folder: string, language: Language): string | undefined {
  const detected: Record<Language, () => string | undefined> = {
    python: () => lineOf(pythonApp(folder)),
    ruby: () => lineOf(rubyApp(folder)),
    php: () => phpSite(folder) && APACHE,
    go: () => goModuleName(folder)?.replace(/^/, 'bin/'),
    // Spring Boot, Quarkus and Micronaut read these variables; other frameworks read PORT.
    java: () => 'env SERVER_PORT=$PORT QUARKUS_HTTP_PORT=$PORT MICRONAUT_SERVER_PORT=$PORT java -jar app.jar',
  }
  const line = procfileOf(folder).get('web') ?? detected[language]()
  return line && inContainer(line)
}

/** Makes a server's command listen where the node can reach its container. */
export function inContainer(line: string): string {
  const open = line
    .replace(PHP_SERVER, APACHE)
    .replaceAll(/(?<!\$)\{port\}/g, '$$PORT')
    .replaceAll(
      /\b(127\.0\.0\.1|localhost)(?=:\$\{?PORT)|(?<=(-[bo]|--bind\w*|--host|[._]address)[ =])(127\.0\.0\.1|localhost)/g,
      '0.0.0.0',
    )
  return LISTEN_OPTIONS.reduce(
    (result, [server, option, added]) =>
      result.replace(
        new RegExp(String.raw`(?<=^|[\s(/])(${server})((?:\s[^;&|]*)?)(?=$|[;&|])`),
        (call, name: string, rest: string) => (option.test(rest) ? call : `${name} ${added}${rest}`),
      ),
    open,
  )
}

/** Returns the port that a server's command names itself. */
export function fixedPort(line: string): number | undefined {
  return Number(/(?:0\.0\.0\.0:|(?:-b|--bind)[ =]:|(?:\s-p|[.-]port)[ =])(\d{2,5})\b/.exec(line)?.[1]) || undefined
}

/** Returns the folder that a PHP site serves. @throws {DeployError} if Apache would read its name as something else */
export function documentRoot(folder: string, line = procfileOf(folder).get('web')): string | undefined {
  const call = PHP_SERVER.exec(line ?? '')?.[0].trim() ?? ''
  const named = /heroku-php-\w+(?: -\w \S+)* ([^-]\S*)$| -t (\S+)/.exec(call)?.slice(1).join('').replaceAll(/["']/g, '')
  const site = phpSite(folder)
  const root = named ?? (isRunnable(site) ? site.exec.args.at(-1) : call ? '.' : undefined)
  if (root === undefined || /^(?!.*\.\.)[\w./-]+$/.test(root)) return root
  throw unbuildableError(root, 'cannot be a document root. Name a subfolder with letters, digits, "_" and "-"')
}

function lineOf(found: DetectedProgram): string | undefined {
  if (!isRunnable(found)) return undefined
  const { command, args, env = {} } = found.exec
  const variables = Object.entries(env).map((pair) => pair.join('='))
  if ('GRADIO_SERVER_PORT' in env) variables.push('GRADIO_SERVER_NAME=0.0.0.0')
  return [...(variables.length > 0 ? ['env', ...variables] : []), command, ...args]
    .map((word) => (/^[\w.:/=]*\{port\}$/.test(word) ? word : shellWord(word)))
    .join(' ')
}

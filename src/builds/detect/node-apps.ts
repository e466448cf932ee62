import { globSync } from 'node:fs'
import { join, sep } from 'node:path'
import { shellCommand } from '../../platform/os/index.ts'
import { commandsOf, dependenciesOf, findPackage, readPackageJson } from '../packing/installed-packages.ts'
import {
  type DetectedProgram,
  has,
  isRunnable,
  type KnownProgram,
  names,
  parseCommand,
  shellScripts,
  text,
  type UnreadyProgram,
} from './project.ts'

export const NODE_ENV = { NODE_ENV: 'production' }
const BUILD = 'Build it (npm run build) and deploy again'
const NODE_PROGRAM = 'a Node.js program'

/** Detects a server produced by a framework's build. */
export function builtApp(folder: string): DetectedProgram {
  const node = (...args: string[]): KnownProgram['exec'] => ({ command: 'node', args, env: { ...NODE_ENV } })
  const nitro = '.output/server/index.mjs'
  if (has(folder, nitro))
    return { name: 'a Nuxt or Nitro app', why: `it has ${nitro}`, exec: node(nitro), files: ['.output'] }
  const adonis = adonisApp(folder)
  if (adonis) return adonis
  if (has(folder, 'build/handler.js')) {
    const env = {
      ...NODE_ENV,
      PROTOCOL_HEADER: 'x-forwarded-proto',
      HOST_HEADER: 'x-forwarded-host',
      ADDRESS_HEADER: 'x-forwarded-for',
    }
    return { name: 'a SvelteKit app', why: 'it has build/handler.js', exec: { ...node('build'), env } }
  }
  const { devDependencies = {} } = readPackageJson(folder)
  const hasNoOutput = has(folder, '.svelte-kit/output') && siteFolder(folder) === undefined
  if (hasNoOutput && '@sveltejs/adapter-auto' in devDependencies)
    return {
      name: 'a SvelteKit app',
      first: 'Replace adapter-auto with adapter-node or adapter-static, and build it again',
    }
  const astro = 'dist/server/entry.mjs'
  if (!has(folder, astro)) return undefined
  const hint =
    'Astro rejects form submissions unless security.allowedDomains in its configuration includes the hostname'
  return { name: 'an Astro app', why: `it has ${astro}`, exec: node(astro), hint }
}

/** The build of AdonisJS writes the whole app into `build`. Before version 6, its files had other names. */
function adonisApp(folder: string): KnownProgram | undefined {
  const isCurrent = has(folder, 'adonisrc.ts')
  if (!isCurrent && !has(folder, '.adonisrc.json')) return undefined

  const server = isCurrent ? 'bin/server.js' : 'server.js'
  if (!has(folder, `build/${server}`) || isRunnable(nodeApp(folder))) return undefined

  const app = { name: 'an AdonisJS app', why: `it has build/${server}` }
  const env = { ...NODE_ENV }

  // Vite's output is read by relative paths. Other apps stay in the root, where a deployed one may have its volumes.
  const assets = globSync(['{public,ssr}/**', 'public/**/.vite/*'], { cwd: join(folder, 'build') })
  if (isCurrent && assets.every((path) => has(folder, path)))
    return { ...app, exec: { command: 'node', args: [`build/${server}`], env } }

  // `exec.cwd` would also move the release command, whose paths start at the root.
  const line = `cd build && exec node ${server}`
  return { ...app, line, exec: { ...shellCommand(line, 'linux'), env } }
}

export function nextApp(folder: string): DetectedProgram {
  const name = 'a Next.js app'
  const config = ['js', 'mjs', 'ts'].map((end) => `next.config.${end}`).find((path) => has(folder, path))
  const settings = config === undefined ? '' : text(folder, config).replaceAll(/^\s*\/\/.*/gm, '')
  if (/\boutput['"]?:\s*['"]export['"]/.test(settings)) {
    return (
      builtSite(folder) ?? {
        name: `${name} with static export`,
        first: 'Build it (npm run build) and deploy the "out" folder',
      }
    )
  }
  if (!has(folder, '.next/standalone')) {
    return config !== undefined && !has(folder, '.next/BUILD_ID') ? { name, first: BUILD } : undefined
  }
  const place = standalonePlace(folder)
  if (place === undefined) return undefined
  return {
    name,
    why: 'it has .next/standalone',
    exec: { command: 'node', args: [`${place}/server.js`], env: { ...NODE_ENV, HOSTNAME: '127.0.0.1' } },
    files: ['.next/standalone'],
    copies: { [`${place}/.next/static`]: '.next/static', [`${place}/public`]: 'public' },
  }
}

/** Finds the folder of a standalone Next.js server. In a monorepo, it mirrors the app's path within the repository. */
export function standalonePlace(folder: string): string | undefined {
  const parts = folder.split(sep)
  const places = parts.map((_, index) => ['.next/standalone', ...parts.slice(parts.length - index)].join('/'))
  return places.find((path) => has(folder, `${path}/server.js`))
}

/** Common output folders of site generators. `public` counts only for some, because it often holds source files rather than output. */
const SITES = [
  'dist',
  'out',
  'build',
  '_site',
  '.output/public',
  'build/client',
  '.vitepress/dist',
  'docs/.vitepress/dist',
]

/** Returns the subfolder that holds a site's built pages. */
export function siteFolder(folder: string): string | undefined {
  const angular = names(folder, 'dist').map((project) => `dist/${project}/browser`)
  const writesPublic = dependenciesOf(readPackageJson(folder)).some((name) => name === 'gatsby' || name === 'hexo')
  return [...SITES, ...angular, ...(writesPublic ? ['public'] : [])].find((path) => has(folder, `${path}/index.html`))
}

/** Detects a static site project whose build output is in a subfolder. */
export function builtSite(folder: string): UnreadyProgram | undefined {
  const site = siteFolder(folder)
  return site === undefined
    ? undefined
    : { name: 'a static site project', first: `Its built pages are in ${site}. Deploy that folder` }
}

const CALLS_SCRIPT = /^(?:npm run|yarn(?: run)?|pnpm(?: run)?|bun run) (\S+)$/
const START_SCRIPTS = ['start:prod', 'start']
/** Development servers, which some projects use as their start script. */
const DEVELOPMENT = /^(dev|develop|serve|react-scripts|vite|nodemon)$/
/** Matches npm package commands that run the project's own server code. Other commands, such as http-server, only serve static files. */
const APP_SERVER = /^(next|tsx|ts-node|fastify|nest|remix-serve|react-router-serve)$/

/**
 * Detects an app whose start script runs either `node` or an application server from an npm package. Examples are Express, Fastify and NestJS
 * apps.
 */
export function nodeApp(folder: string): DetectedProgram {
  const { why, exec } = startScript(folder)
  if (APP_SERVER.test(exec.command)) return packagedApp(folder)
  if (exec.command !== 'node') return undefined
  const name = NODE_PROGRAM
  const isPreloaded = (index: number): boolean => /^(-r|--require|--import|--loader)$/.test(exec.args[index - 1] ?? '')
  return exec.args.every((word, index) => isPreloaded(index) || isResolvable(folder, word))
    ? { name, why, exec }
    : { name, first: BUILD }
}

/** Detects an app whose start script runs a command provided by one of the app's dependencies. */
export function packagedApp(folder: string): DetectedProgram {
  const { why, exec } = startScript(folder)
  const { command, args } = exec
  if (!isPackageCommand(folder, command)) {
    const first = `Its start script needs ${command}: add it to "dependencies" in package.json, and run npm install`
    return APP_SERVER.test(command) ? { name: NODE_PROGRAM, first } : undefined
  }
  const name = command === 'next' ? 'a Next.js app' : NODE_PROGRAM
  const isBuilt = args.every((word) => isResolvable(folder, word))
  if (!isBuilt || [command, ...args].some((word) => DEVELOPMENT.test(word))) return { name, first: BUILD }
  return { name, why, exec: { ...exec, command: `./node_modules/.bin/${command}` } }
}

/** Whether one of the app's installed dependencies provides a command. */
export function isPackageCommand(folder: string, command: string): boolean {
  return dependenciesOf(readPackageJson(folder)).some((dependency) => {
    const found = findPackage(folder, dependency)
    return found !== undefined && commandsOf(readPackageJson(found)).some(([each]) => each === command)
  })
}

/** nodemon only restarts node when a file changes, and deployed files never change. */
export function withoutNodemon(line: string): string {
  return line.replace(/^nodemon(?= [\w./-]+\.[cm]?js$)/, 'node')
}

const RUNTIME = /^(node|bun|deno|pm2-runtime|gunicorn|uvicorn)$/
export const SCRIPT_DEPTH_MAX = 8

export function startScriptName(folder: string): string | undefined {
  const { scripts = {} } = readPackageJson(folder)
  return START_SCRIPTS.find((name) => typeof scripts[name] === 'string')
}

/** Returns the words of the start script's last command. Calls of other scripts and of the folder's shell scripts are followed. */
export function startWords(folder: string): string[] {
  const { scripts = {} } = readPackageJson(folder)
  const follow = (line: string, depth: number): string[] => {
    const last = line.split(/&&|;/).at(-1)?.trim() ?? ''
    const words = last.split(/\s+/)
    if (depth === SCRIPT_DEPTH_MAX) return words
    const other = scripts[CALLS_SCRIPT.exec(last.replace(/^exec /, ''))?.[1] ?? '']
    if (typeof other === 'string') return follow(other, depth + 1)
    const lines = shellScripts(
      folder,
      words.filter((word) => !seen.has(word) && seen.add(word)),
    ).flatMap((source) => source.match(/^[ \t]*(?!#|echo\b)\S.*/gm) ?? [])
    return [...words, ...lines.flatMap((each) => follow(each, depth + 1))]
  }
  const seen = new Set<string>()
  return follow(scripts[startScriptName(folder) ?? ''] ?? '', 0)
}

/** Whether the start script runs a development server, or one that only serves files. */
export function startsPreview(folder: string): boolean {
  return startWords(folder).some(
    (word) => DEVELOPMENT.test(word) || /^--serve$|^(http|live|webpack-dev)[.-]server$|\.html$/.test(word),
  )
}

/** Returns the name of a start script that starts a server indirectly, as `prisma migrate deploy && node dist/main.js` and `sh start.sh` do. */
export function shellStartScript(folder: string): string | undefined {
  const isServer = startWords(folder).some((word) => RUNTIME.test(word) || APP_SERVER.test(word))
  return isServer && !nodeApp(folder) && !startsPreview(folder) ? startScriptName(folder) : undefined
}

/** Returns the command that `npm start` runs. It is empty if there is no start script or the script needs a shell. */
function startScript(folder: string): Pick<KnownProgram, 'why' | 'exec'> {
  const { scripts = {} } = readPackageJson(folder)
  const key = startScriptName(folder)
  if (key === undefined && has(folder, 'package.json') && has(folder, 'server.js')) {
    const exec = { command: 'node', args: ['server.js'], env: { ...NODE_ENV } }
    return { why: 'it has package.json and server.js', exec }
  }
  const script = (name = ''): string => (typeof scripts[name] === 'string' ? scripts[name] : '')
  const [, other = key] = CALLS_SCRIPT.exec(script(key)) ?? []
  const { command, args, env } = parseCommand(withoutNodemon(script(other)))
  return { why: `package.json has the script "${key}"`, exec: { command, args, env: { ...NODE_ENV, ...env } } }
}

/** Whether a command-line argument is usable: either it is not a file name, or it names a file that Node.js can find. */
function isResolvable(folder: string, word: string): boolean {
  if (word.startsWith('-') || !/\/|\.[cm]?[jt]s$/.test(word)) return true
  return ['', '.js', '/index.js'].some((end) => has(folder, word + end))
}

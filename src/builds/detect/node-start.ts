import { dependenciesOf, readPackageJson } from '../packing/installed-packages.ts'
import { hasBuildScript } from '../tool/buildable.ts'
import { nodeApp, shellStartScript, startScriptName, startsPreview, startWords } from './node-apps.ts'
import { expandScript } from './procfile.ts'
import { has, text } from './project.ts'

/** What a Node.js app will probably run once it is built. */
export interface NodeStart {
  /** As in "web is probably a static site". */
  expectation?: string
  /** Set if detection would find nothing, or a server for development. */
  command?: string
  /** What has to run after the script "build". */
  steps?: string[]
  problem?: StartProblem | undefined
}

/** Why an app will not start. */
export interface StartProblem {
  text: string
  /** The key of p2p.yaml that fixes it, and its value if that is known. */
  key: 'command' | 'build.command'
  value?: string | undefined
}

const ENV_FILE_OPTION = / --env-file[ =]\S+/g
const FIXED_PORT = /(\s(?:-p|--port)[ =]|\bPORT=)\d+/g
const IN_BACKGROUND = /\b(pm2|forever) start\b(?!.*--no-daemon)/

/** Packages whose build writes a server that needs no start script. */
const SERVER_BUILDERS = /^(nuxt|nitro(pack)?|vinxi|@sveltejs\/adapter-node|@astrojs\/node|@adonisjs\/core)$/
const SERVERS =
  /^(express|fastify|koa|hono|@hapi\/hapi|@nestjs\/core|restify|socket\.io|apollo-server|@apollo\/server)$/
const ENTRIES = ['', 'src/', 'server/'].flatMap((folder) =>
  ['server', 'index', 'app'].map((name) => `${folder}${name}.js`),
)
/** Steps that belong in the build, because each start would repeat them. */
const BUILDS = /\b(build|tsc|sass|webpack|tailwindcss|babel|gulp|prisma generate)(\s|$)/
const WATCHER = /^(nodemon|ts-node-dev|tsnd|--watch|watch)$/

/** What a package.json says about starting its app. */
interface StartFacts {
  folder: string
  json: ReturnType<typeof readPackageJson>
  /** Includes the packages for development. */
  packages: string[]
  /** The name of the start script, its expanded text, and the words of its last command. */
  name: string | undefined
  script: string
  words: string[]
  isServer: boolean
}

/** Predicts from the source what the detection after a build will find. */
export function nodeStart(folder: string): NodeStart {
  const facts = startFacts(folder)
  const { packages, name, script, words, isServer } = facts
  if (packages.some((each) => SERVER_BUILDERS.test(each))) return { expectation: 'the server that its build writes' }

  const next = nextStart(facts)
  if (next) return next

  const isForDevelopment = startsPreview(folder) || words.some((word) => WATCHER.test(word))
  if (name === undefined || isForDevelopment) return startWithoutScript(facts)

  const split = splitBuildSteps(facts, name)
  if (split) return split
  if (!isServer && !nodeApp(folder) && !shellStartScript(folder)) return {}

  const expectation = `started by "${script}"`
  const problem = scriptProblem(facts)
  return { expectation, problem: problem && { ...problem, text: `the script "${name}" ${problem.text}` } }
}

function startFacts(folder: string): StartFacts {
  const json = readPackageJson(folder)
  const name = startScriptName(folder)
  return {
    folder,
    json,
    packages: Object.keys({ ...json.dependencies, ...json.devDependencies }),
    name,
    script: name === undefined ? '' : expandScript(folder, `npm run ${name}`),
    words: startWords(folder),
    isServer: dependenciesOf(json).some((each) => SERVERS.test(each)),
  }
}

/** Returns undefined unless it is a Next.js app that its start script does not serve. */
function nextStart({ folder, packages, name }: StartFacts): NodeStart | undefined {
  const hasPages = ['app', 'pages', 'src/app', 'src/pages'].some((path) => has(folder, path))
  if (!packages.includes('next') || !hasPages) return undefined

  const config = ['js', 'mjs', 'ts'].map((end) => text(folder, `next.config.${end}`)).join('\n')
  if (/^[^/\n]*\boutput['"]?:\s*['"]export/m.test(config)) return { expectation: 'a static site' }
  if (name !== undefined && !startsPreview(folder)) return undefined

  return { command: 'next start', ...(!hasBuildScript(folder) && { steps: ['npx next build'] }) }
}

/** Describes an app that has no start script for production. */
function startWithoutScript(facts: StartFacts): NodeStart {
  const { folder, packages, isServer } = facts
  const command = isServer ? (javaScriptCommand(facts) ?? typeScriptCommand(facts)) : undefined
  if (command !== undefined) return { command }

  if (isServer || !hasBuildScript(folder))
    return {
      problem: { key: 'command', text: 'package.json has no start script for production. Add one, or set "command"' },
    }

  const mayBuildServer = packages.some((each) => /^@(sveltejs\/kit|tanstack\/.*-start)$/.test(each))
  return mayBuildServer ? {} : { expectation: 'a static site' }
}

function javaScriptCommand({ folder, json, script, words }: StartFacts): string | undefined {
  if (/babel|ts-node|tsx|--exec|-r\b/.test(script)) return undefined

  const named = [...words.slice(1), json.main ?? ''].flatMap((word) => [word, `${word}.js`])
  const entry =
    named.find((path) => /^[\w./-]+\.[cm]?js$/.test(path) && has(folder, path)) ??
    ENTRIES.find((path) => text(folder, path).includes('.listen('))
  return entry && `node ${entry}`
}

function typeScriptCommand({ folder, packages, script, words }: StartFacts): string | undefined {
  if (/ -r\b/.test(script)) return undefined

  const entry = words.find((word) => /^[\w./-]+\.ts$/.test(word) && has(folder, word))
  const runner = ['tsx', 'ts-node'].find((each) => packages.includes(each))
  return entry && runner && `${runner} ${entry}`
}

/** Moves the steps of a start script that build something into the build, if the script is simple enough. */
function splitBuildSteps({ folder, json: { scripts = {} } }: StartFacts, name: string): NodeStart | undefined {
  const all = [`pre${name}`, name].flatMap((each) => scripts[each]?.split(' && ') ?? [])
  const building = all.slice(0, -1).filter((step) => BUILDS.test(`${step} ${expandScript(folder, step)}`))
  if (building.length === 0 || /[("'|;]|\bcd /.test(all.join(' '))) return undefined

  const starting = all.filter((step) => !building.includes(step))
  return {
    command: starting.map((step) => expandScript(folder, step)).join(' && '),
    steps: building.filter((step) => !/^(npm|yarn|pnpm|bun)( run)? build$/.test(step)),
  }
}

/** Says why the start script would fail on a node, and the fix. */
function scriptProblem({ folder, json, script, words }: StartFacts): StartProblem | undefined {
  const server = script.replace(/\b(?:pm2|forever) start (\S+\.[cm]?js)(?<!config\.[cm]?js)( [^&|;]*)?$/, 'node $1')
  const corrected = server.replaceAll(ENV_FILE_OPTION, '').replaceAll(FIXED_PORT, '$1$$PORT')
  const fix = { key: 'command', value: IN_BACKGROUND.test(corrected) ? undefined : corrected } as const

  if (script.match(ENV_FILE_OPTION))
    return { ...fix, text: 'needs a file of variables, which is not deployed. Set "command" without that option' }
  if (IN_BACKGROUND.test(script))
    return { ...fix, text: 'starts its server in the background. Set "command" to the server itself' }
  if (script.match(FIXED_PORT))
    return { ...fix, text: 'names a port. Set "command" without it, so that the app listens on PORT' }

  const isBuilt = hasBuildScript(folder) || /\b(build|tsc)\b(?!\/)/.test(`${script} ${json.scripts?.['postinstall']}`)
  const needsOutput = words.some((word) => /^(\.\/)?(dist|build)\//.test(word) && !has(folder, word))
  if (!needsOutput || isBuilt) return undefined

  const compiler = json.devDependencies?.['@nestjs/cli'] ? 'npx nest build' : 'npx tsc'
  const value = has(folder, 'tsconfig.json') ? compiler : undefined
  return { key: 'build.command', value, text: 'needs a build, and there is no script "build". Set "build.command"' }
}

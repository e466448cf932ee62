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
  warning?: string | undefined
}

/** Packages whose build writes a server that needs no start script. */
const SERVER_BUILDERS = /^(nuxt|nitro(pack)?|vinxi|@sveltejs\/adapter-node|@astrojs\/node|@adonisjs\/core)$/
const SERVERS =
  /^(express|fastify|koa|hono|@hapi\/hapi|@nestjs\/core|restify|socket\.io|apollo-server|@apollo\/server)$/
const ENTRIES = ['', 'src/', 'server/'].flatMap((folder) =>
  ['server', 'index', 'app'].map((name) => `${folder}${name}.js`),
)
/** Steps that write into the app's folder, which is read-only once it is deployed. */
const BUILDS = /\b(build|tsc|sass|webpack|tailwindcss|babel|gulp|prisma generate)(\s|$)/
const WATCHER = /^(nodemon|ts-node-dev|tsnd|--watch|watch)$/

/** Predicts from the source what the detection after a build will find. */
export function nodeStart(folder: string): NodeStart {
  const json = readPackageJson(folder)
  const packages = Object.keys({ ...json.dependencies, ...json.devDependencies })
  const name = startScriptName(folder)
  const words = startWords(folder)
  const script = name === undefined ? '' : expandScript(folder, `npm run ${name}`)
  const isServer = dependenciesOf(json).some((each) => SERVERS.test(each))
  if (packages.some((each) => SERVER_BUILDERS.test(each))) return { expectation: 'the server that its build writes' }
  if (packages.includes('next') && ['app', 'pages', 'src/app', 'src/pages'].some((path) => has(folder, path))) {
    const config = ['js', 'mjs', 'ts'].map((end) => text(folder, `next.config.${end}`)).join('\n')
    if (/^[^/\n]*\boutput['"]?:\s*['"]export/m.test(config)) return { expectation: 'a static site' }
    if (name === undefined || startsPreview(folder))
      return { command: 'next start', ...(!hasBuildScript(folder) && { steps: ['npx next build'] }) }
  }
  if (name === undefined || startsPreview(folder) || words.some((word) => WATCHER.test(word))) {
    const named = [...words.slice(1), json.main ?? ''].flatMap((word) => [word, `${word}.js`])
    const entry = [...named.filter((word) => /\.[cm]?js$/.test(word)), ...ENTRIES].find(
      (path) =>
        /^[\w./-]+$/.test(path) && has(folder, path) && (named.includes(path) || /\.listen\(/.test(text(folder, path))),
    )
    const isPlain = !/babel|ts-node|tsx|--exec|-r\b/.test(script)
    if (isServer && entry !== undefined && isPlain) return { command: `node ${entry}` }
    const typed = words.find((word) => /^[\w./-]+\.ts$/.test(word) && has(folder, word))
    const runner = ['tsx', 'ts-node'].find((each) => packages.includes(each))
    if (isServer && typed !== undefined && runner !== undefined && !/ -r\b/.test(script))
      return { command: `${runner} ${typed}` }
    return isServer || !hasBuildScript(folder)
      ? { warning: 'package.json has no start script for production. Add one, or set "command"' }
      : packages.some((each) => /^@(sveltejs\/kit|tanstack\/.*-start)$/.test(each))
        ? {}
        : { expectation: 'a static site' }
  }
  const all = [json.scripts?.[`pre${name}`] ?? [], json.scripts?.[name] ?? []]
    .flat()
    .flatMap((line) => line.split(' && '))
  const steps = all.slice(0, -1).filter((step) => BUILDS.test(`${step} ${expandScript(folder, step)}`))
  if (steps.length > 0 && !/[("'|;]|\bcd /.test(all.join(' ')))
    return {
      command: all
        .filter((step) => !steps.includes(step))
        .map((step) => expandScript(folder, step))
        .join(' && '),
      steps: steps.filter((step) => !/^\w+( run)? build$/.test(step) || !/^(npm|yarn|pnpm|bun) /.test(step)),
    }
  if (!isServer && !nodeApp(folder) && !shellStartScript(folder)) return {}
  const expectation = `started by "${script}"`
  const problems: [isProblem: boolean, warning: string][] = [
    [
      /--env-file[ =]/.test(script),
      'needs a file of variables, which is not deployed. Set "command" without that option',
    ],
    [
      /\b(pm2|forever) start\b(?!.*--no-daemon)/.test(script),
      'starts its server in the background. Set "command" to the server itself',
    ],
    [
      /(\s(-p|--port)[ =]|\bPORT=)\d/.test(script),
      'names a port. Set "command" without it, so that the app listens on PORT',
    ],
    [
      !hasBuildScript(folder) &&
        !/\b(build|tsc)\b(?!\/)/.test(`${script} ${json.scripts?.['postinstall']}`) &&
        words.some((word) => /^(\.\/)?(dist|build)\//.test(word) && !has(folder, word)),
      'needs a build, and there is no script "build". Set "build.command"',
    ],
  ]
  const [, problem] = problems.find(([isProblem]) => isProblem) ?? []
  return { expectation, ...(problem !== undefined && { warning: `the script "${name}" ${problem}` }) }
}

import { existsSync, writeFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { major } from 'semver'
import { stringify } from 'yaml'
import { messageOf, usageError } from '../../base/errors.ts'
import { PINNED_NODE } from '../../base/pinned-node.ts'
import { nearServiceName } from '../../base/services/service-name.ts'
import { partsBelow } from '../../builds/detect/app-facts.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { readSource } from '../service/folder-source.ts'
import { parseProjectFile } from '../project/project-file.ts'
import { isFolder } from '../service/service-folder.ts'
import { completeServices } from './complete-services.ts'
import { addFromFly } from './from-fly.ts'
import { addFromFolder } from './from-folder.ts'
import { applyHerokuFile, hasHerokuFile } from './from-heroku.ts'
import { addFromRender } from './from-render.ts'
import { type Draft, Proposal } from './proposal.ts'

/** Files that say how an app is deployed elsewhere. */
const PLATFORM_FILES =
  'render.yaml fly.toml app.json heroku.yml railway.json railway.toml railpack.json nixpacks.toml vercel.json netlify.toml config/deploy.yml Aptfile Caddyfile Staticfile compose.yaml compose.yml docker-compose.yml docker-compose.yaml'.split(
    ' ',
  )
/** What frameworks' templates call their package. Two such projects would replace each other. */
const TEMPLATE_NAME =
  /^(laravel|source|root|app|main|server|backend|project|skeleton|nuxt-app|(my|next|vite)-(app|project))$/
/** It leaves room for the keys in the names of the services. */
const NAME_CHARACTERS_MAX = 48
const FIRST_KEYS = ['path', 'image', 'container', 'build', 'command', 'count', 'grant']
const LINE_CHARACTERS_MAX = 100

/**
 * Writes a first p2p.yaml for an existing application, and prints every guess.
 * @param chosenName the project's name; by default that of the package or the folder
 * @throws {P2PError} if the file exists or the folder has nothing to run
 */
export async function writeProjectFile(cli: CliContext, path: string, chosenName: string | undefined): Promise<void> {
  if (!isFolder(cli, path))
    throw usageError(`Directory "${path}" not found. Give --from the folder of your application`)
  const folder = resolve(cli.workingDirectory, path)
  const declared = (await readSource(folder))?.package?.replace(/\/v\d+$/, '').replace(/.*\//, '')
  const packageName = TEMPLATE_NAME.test(declared ?? '') ? undefined : declared
  const name = chosenName ?? nearServiceName((packageName ?? basename(folder)).slice(0, NAME_CHARACTERS_MAX))
  if (name === undefined)
    throw usageError('Cannot derive a name for the project. Specify one: p2p init NAME --from FOLDER')
  const proposal = new Proposal(folder, name)
  const { guesses, warnings } = proposal
  if (!chosenName) guesses.add(`The project is named ${name}, after its ${packageName ? 'package' : 'folder'}`)
  await propose(proposal)
  const databases = Array.from(
    proposal.databases,
    ([key, database]) => `  ${key}: { database: ${JSON.stringify(database)} }`,
  )
  const lines = [
    entry('name', name),
    'services:',
    ...databases,
    ...proposal.drafts.flatMap((draft) => linesOf(draft, proposal.hostOf(draft))),
  ]
  try {
    parseProjectFile(lines.join('\n'), 'p2p.yaml')
  } catch (error) {
    warnings.add(messageOf(error))
  }
  const file = join(path, 'p2p.yaml')
  try {
    writeFileSync(join(folder, 'p2p.yaml'), `${lines.join('\n')}\n`, { flag: 'wx' })
  } catch (error) {
    const exists = (error as NodeJS.ErrnoException).code === 'EEXIST'
    throw usageError(
      exists
        ? `${file} already exists; nothing was changed. Edit or rename it`
        : `Cannot write ${file}: ${messageOf(error)}`,
    )
  }
  pinNode(proposal)
  const sentences = [
    ...Array.from(guesses, (guess) => `  ${guess}`),
    ...Array.from(warnings, (warning) => `warning: ${warning}`),
  ]
  const shown = /^[\w./:\\-]+$/.test(path) ? path : `"${path}"`
  cli.stderr.write(`Wrote ${file}. Check these guesses:
${sentences.map((each) => `${plain(each)}\n`).join('')}Add your hosts, variables and secrets. To keep a service that is already deployed, set its "name". Then:
  p2p plan ${shown}
  p2p deploy ${shown}
`)
}

/** What the project says comes before what is guessed. */
async function propose(proposal: Proposal): Promise<void> {
  const { folder, drafts, guesses, warnings } = proposal
  const files = PLATFORM_FILES.filter((file) =>
    file === 'app.json' ? hasHerokuFile(folder) : existsSync(join(folder, file)),
  )
  const used = files.find((file) => ['render.yaml', 'fly.toml', 'app.json'].includes(file))
  if (used === 'render.yaml') addFromRender(proposal)
  if (used === 'fly.toml') await addFromFly(proposal)
  if (drafts.length === 0) await addFromFolder(proposal)
  else if (existsSync(join(folder, 'Procfile'))) guesses.add(`${used} takes precedence over the Procfile`)
  if (used === 'app.json') applyHerokuFile(proposal)
  await completeServices(proposal)
  const online = drafts.filter(({ keys }) => keys.grant).map(({ key }) => key)
  if (online.length > 0) guesses.add(`${online.join(', ')} may use the network`)
  const unread = files.filter((file) => file !== used)
  if (unread.length > 0)
    warnings.add(`nothing was taken from ${unread.join(', ')}. Add any settings that the app needs`)
  const scripts = /"(build|heroku-postbuild|postinstall)":.*/g
  const builds = [
    ...(sourceText(folder, 'package.json').match(scripts) ?? []),
    ...drafts.map(({ keys }) => JSON.stringify(keys.build ?? '')),
  ]
  const isCovered = (part: string): boolean =>
    drafts.some(({ keys, dockerfile }) => keys.path === part || (keys.path === '.' && dockerfile)) ||
    builds.some((line) => line.split(/[\s"=]|\.\//).includes(part))
  for (const part of partsBelow(folder))
    if (!isCovered(part))
      warnings.add(
        `${part} has its own packages, and no service. If it runs separately, see what it needs with: p2p init --from ${part}`,
      )
}

function pinNode({ folder, unpinned, guesses }: Proposal): void {
  for (const [path, dated] of unpinned) {
    const [file, version] = [join(path, '.node-version'), dated?.version ?? major(PINNED_NODE.version)]
    if (existsSync(join(folder, file))) continue
    writeFileSync(join(folder, file), `${version}\n`, { flag: 'wx' })
    const purpose = dated
      ? `runs on Node.js ${version}, which suits ${dated.name}`
      : `stays on Node.js ${version} when the nodes are upgraded`
    guesses.add(`Wrote ${file}, so that the app ${purpose}. Commit it`)
  }
}

function linesOf({ key, keys, hosts, comment }: Draft, example: string): string[] {
  // Until it has hosts, a service with a command needs "web" in order to get a port.
  const web = hosts && keys.command !== undefined && keys.port === undefined ? { web: {} } : {}
  const all = { ...Object.fromEntries(FIRST_KEYS.map((name) => [name, undefined])), ...web, ...keys }
  const lines = [
    ...(comment === undefined ? [] : [`# ${plain(comment)}`]),
    ...Object.entries(all).flatMap(([name, value]) => (value === undefined ? [] : entry(name, value).split('\n'))),
    ...(hosts
      ? entry('hosts', hosts.length > 0 ? hosts : [example])
          .split('\n')
          .map((line) => `# ${line}`)
      : []),
  ]
  return [`  ${stringify(key).trim()}:`, ...lines.map((line) => `    ${line}`)]
}

function entry(key: string, value: unknown): string {
  const flow = stringify(value, {
    lineWidth: 0,
    collectionStyle: 'flow',
    flowCollectionPadding: !Array.isArray(value),
  }).trimEnd()
  const fits = typeof value === 'object' && flow.length <= LINE_CHARACTERS_MAX && !flow.includes('\n')
  return fits ? `${key}: ${flow}` : stringify({ [key]: value }, { lineWidth: 0 }).trimEnd()
}

import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { basename, join } from 'node:path'
import { major } from 'semver'
import { stringify } from 'yaml'
import type { NodeAbilities } from '../../base/cluster/node-abilities.ts'
import { messageOf } from '../../base/errors.ts'
import { PINNED_NODE } from '../../base/pinned-node.ts'
import { type DatabaseVersions, newDatabaseText } from '../../base/services/databases.ts'
import { nearServiceName } from '../../base/services/service-name.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import { plain } from '../../client/terminal/style.ts'
import { questionStep, type Setup } from '../../pushes/contract/setup.ts'
import { parseProjectFile } from '../project/project-file.ts'
import { readSource } from '../service/folder-source.ts'
import { completeServices } from './complete-services.ts'
import { composeEvidence } from './compose-evidence.ts'
import { applyDeclarations } from './from-declarations.ts'
import { chooseCompose } from './compose-choice.ts'
import { fitDatabases, nameUnrunnableServices } from './fit-cluster.ts'
import { addFromFly } from './from-fly.ts'
import { addFromFolder } from './from-folder.ts'
import { applyHerokuFile, hasHerokuFile } from './from-heroku.ts'
import { addFromRender } from './from-render.ts'
import { connectFrontends } from './frontends/connect-frontends.ts'
import { nameOmittedParts } from './omitted-parts.ts'
import { nameOmittedScripts } from './omitted-scripts.ts'
import { type Draft, isSet, Proposal } from './proposal.ts'
import { openQuestions } from './propose-questions.ts'
import { setupOf } from './record-setup.ts'
import { bucketLines } from './propose-bucket.ts'

/** Files that say how an app is deployed elsewhere. */
const PLATFORM_FILES =
  'render.yaml fly.toml app.json heroku.yml railway.json railway.toml railpack.json nixpacks.toml vercel.json netlify.toml config/deploy.yml Aptfile Caddyfile Staticfile'.split(
    ' ',
  )
/** What frameworks' templates call their package. Two such projects would replace each other. */
const TEMPLATE_NAME =
  /^(laravel|source|root|app|main|server|backend|project|skeleton|nuxt-app|(my|next|vite)-(app|project))$/
/** It leaves room for the keys in the names of the services. */
const NAME_CHARACTERS_MAX = 48
const FIRST_KEYS = ['path', 'image', 'container', 'build', 'command', 'count', 'grant']
const LINE_CHARACTERS_MAX = 100

/** A first p2p.yaml. Its sentences have no final full stops. */
export interface ProposedProject {
  name: string
  /** The file, with the guesses and optional checks as comments. */
  text: string
  /** What was found, mostly one line for each service. */
  summary: string[]
  /** What the user has to do first, or else the app fails, loses data or exposes a key. */
  steps: string[]
  /** The secrets that the file lists and the user has to set, each as the NAME in PROJECT/NAME. */
  missingSecrets: string[]
  /** The variables that the app needs and the file lacks. */
  missingVariables: string[]
  /** The services, questions and warnings, for New project. */
  setup: Setup
  /** Whether the hosts are comments, because there is no default domain. */
  needsHosts: boolean
  /** Other new files that belong in the repository, by path. */
  files: Record<string, string>
  /** Set if this Compose file runs the same apps in production, so that the repository needs no p2p.yaml. */
  composeFile: string | undefined
}

export interface ProposalOptions {
  /** Lets the user answer the questions before the file is put together. */
  ask?: ((proposal: Proposal) => Promise<void>) | undefined
  name?: string | undefined
  domain?: string | undefined
  databaseVersions?: DatabaseVersions | undefined
  nodes?: NodeAbilities | undefined
}

/**
 * Proposes a p2p.yaml for an existing application. It writes nothing, and runs none of the app's code.
 * @param folder an absolute path
 * @param options `name` is by default that of the package or the folder; `domain` is the cluster's default domain
 * @throws {P2PError} if the folder has nothing to run
 */
export async function proposeProject(folder: string, options: ProposalOptions = {}): Promise<ProposedProject> {
  const { name, origin } = options.name === undefined ? await deriveName(folder) : { name: options.name }
  const proposal = new Proposal(folder, name, options.domain)
  Object.assign(proposal.databaseVersions, options.databaseVersions)
  proposal.nodes = options.nodes
  const { drafts, databases, guesses, checks, warnings } = proposal
  if (origin !== undefined) guesses.add(`The project is named ${name}, ${origin}`)
  proposal.compose = composeEvidence(folder)
  await propose(proposal)
  const composeFile = chooseCompose(proposal)
  await options.ask?.(proposal)
  const files = nodeVersionFiles(proposal)
  const lines = [
    entry('name', name),
    'undo: auto # undo a change that breaks the app within ten minutes',
    'services:',
    ...Array.from(databases, ([key, database]) => `  ${key}: ${newDatabaseText(database)}`),
    ...drafts.flatMap((draft) => linesOf(proposal, draft)),
    ...bucketLines(proposal),
  ]
  try {
    parseProjectFile(lines.join('\n'), 'p2p.yaml')
  } catch (error) {
    warnings.add(messageOf(error))
  }

  const questions = openQuestions(proposal)
  // A suggestion may come from a developer's own settings, so it stays out of the file.
  const reminders = questions.map((question) => questionStep(name, { ...question, suggestion: undefined }))
  const sections = {
    'Before the first deploy': new Set([...warnings, ...reminders]),
    'Check if these apply': checks,
    Guesses: guesses,
  }
  for (const [title, sentences] of Object.entries(sections))
    if (sentences.size > 0) lines.push('', `# ${title}:`, ...Array.from(sentences, (each) => commentOf(`- ${each}`)))
  const secrets = drafts.flatMap(({ keys }) => Object.values(keys.secrets ?? {}))
  const text = `${lines.join('\n')}\n`
  return {
    name,
    text,
    summary: [
      ...Array.from(databases, ([key, database]) => `${key}: a new database, ${database}`),
      ...(proposal.bucket ? [`${proposal.bucket.key}: a new private bucket for uploads`] : []),
      ...drafts.map((draft) => summaryOf(proposal, draft)),
      ...proposal.summary,
    ],
    steps: [...warnings, ...questions.map((question) => questionStep(name, question))],
    missingSecrets: [...new Set([...secrets.filter((each) => typeof each === 'string'), ...proposal.buildSecrets])],
    missingVariables: questions.flatMap(({ variable, isListed }) => (isListed ? [] : variable)),
    setup: setupOf(proposal, questions, text),
    needsHosts: options.domain === undefined && drafts.some(({ hosts, isInternal }) => hosts && !isInternal),
    files,
    composeFile,
  }
}

/** @returns also a phrase that says where the name comes from */
async function deriveName(folder: string): Promise<{ name: string; origin?: string }> {
  const usable = (text: string): string | undefined => nearServiceName(text.slice(0, NAME_CHARACTERS_MAX))
  const declared = (await readSource(folder))?.package?.replace(/\/v\d+$/, '').replace(/.*\//, '') ?? ''

  const ofPackage = TEMPLATE_NAME.test(declared) ? undefined : usable(declared)
  if (ofPackage !== undefined) return { name: ofPackage, origin: 'after its package' }

  const ofFolder = usable(basename(folder))
  if (ofFolder !== undefined) return { name: ofFolder, origin: 'after its folder' }

  // Two projects with one name would replace each other.
  const name = `app-${hash('sha256', basename(folder)).slice(0, 6)}`
  return { name, origin: 'because neither its package nor its folder has a name in Latin letters' }
}

/** What the project says comes before what is guessed. */
async function propose(proposal: Proposal): Promise<void> {
  const { folder, drafts, guesses, checks, warnings } = proposal
  const files = PLATFORM_FILES.filter((file) =>
    file === 'app.json' ? hasHerokuFile(folder) : existsSync(join(folder, file)),
  )
  const used = files.find((file) => ['render.yaml', 'fly.toml', 'app.json'].includes(file))
  if (used === 'render.yaml') addFromRender(proposal)
  if (used === 'fly.toml') await addFromFly(proposal)
  const isDetected = drafts.length === 0
  if (isDetected) await addFromFolder(proposal)
  else if (existsSync(join(folder, 'Procfile'))) guesses.add(`${used} takes precedence over the Procfile`)
  if (used === 'app.json') applyHerokuFile(proposal)
  await applyDeclarations(proposal, isDetected)
  await connectFrontends(proposal)
  await completeServices(proposal)
  nameUnrunnableServices(proposal)
  fitDatabases(proposal)
  for (const draft of drafts) nameOldAddresses(proposal, draft)
  const online = drafts.filter(({ keys }) => keys.grant).map(({ key }) => key)
  if (online.length > 0) guesses.add(`${online.join(', ')} may use the network`)
  for (const file of files.filter((each) => each !== used)) {
    const setting = /\b(startCommand|preDeployCommand|crons|aptPkgs)\b/.exec(sourceText(folder, file))?.[0]
    if (setting && !used) warnings.add(`nothing was taken from ${file}. Add the equivalent of its "${setting}"`)
    else checks.add(`nothing was taken from ${file}. Add any settings that the app needs`)
  }
  await nameOmittedParts(proposal)
  nameOmittedScripts(proposal)
}

function nameOldAddresses(proposal: Proposal, draft: Draft): void {
  const { guesses, checks, domain } = proposal
  const why = 'it has an address on the previous platform'
  for (const name of draft.oldAddresses ?? []) {
    if (isSet(draft, name)) guesses.add(`${name} was not copied, because ${why}`)
    else proposal.ask(draft, name, { why })
  }
  if (domain !== undefined && draft.hosts?.length)
    checks.add(`to move ${draft.hosts.join(', ')} here, add to the "hosts" of ${draft.key}`)
}

function nodeVersionFiles({ folder, unpinned, guesses }: Proposal): Record<string, string> {
  const files: Record<string, string> = {}
  for (const [path, dated] of unpinned) {
    const file = join(path, '.node-version')
    const version = dated?.version ?? major(PINNED_NODE.version)
    if (existsSync(join(folder, file))) continue
    files[file] = `${version}\n`
    guesses.add(
      `${file} keeps the app on Node.js ${version}${dated ? `, which suits ${dated.name}` : ' when the nodes are upgraded'}`,
    )
  }
  return files
}

function summaryOf(proposal: Proposal, draft: Draft): string {
  const { key, keys, title, hosts } = draft
  const { count = 1 } = keys
  const parts = [
    title ?? keys.image ?? keys.command,
    keys.cron === undefined ? `${count} ${count === 1 ? 'instance' : 'instances'}` : 'on a schedule',
    hosts && !draft.isInternal && proposal.domain !== undefined && `at ${proposal.routesOf(draft).join(' and ')}`,
  ]
  return `${key}: ${parts.filter(Boolean).join(', ')}`
}

/** A sentence may quote the repository, whose line breaks must not end the comment. */
function commentOf(sentence: string): string {
  return `# ${plain(sentence)}`
}

function linesOf(proposal: Proposal, draft: Draft): string[] {
  const { key, keys, hosts, comment, countComment, rootDockerfile: dockerfile } = draft
  const isRouted = proposal.domain !== undefined && !draft.isInternal
  const routes = proposal.routesOf(draft)
  const all = {
    ...Object.fromEntries(FIRST_KEYS.map((name) => [name, undefined])),
    // Without hosts, a service with a command needs "web" in order to get a port.
    ...(hosts && keys.command !== undefined && keys.port === undefined && { web: {} }),
    ...keys,
    ...(dockerfile !== undefined && {
      path: '.',
      container: { ...(typeof keys.container === 'object' && keys.container), build: { dockerfile } },
    }),
    ...(hosts && isRouted && { hosts: routes }),
  }
  const lines = [
    ...[comment, countComment].flatMap((each) => (each === undefined ? [] : commentOf(each))),
    ...Object.entries(all).flatMap(([name, value]) => (value === undefined ? [] : entry(name, value).split('\n'))),
    ...(hosts && !isRouted
      ? entry('hosts', routes)
          .split('\n')
          .map((line) => `# ${line}`)
      : []),
  ]
  return [`  ${stringify(key).trim()}:`, ...lines.map((line) => `    ${line}`)]
}

function entry(key: string, value: unknown): string {
  // A block scalar would lose its final line breaks.
  const options = { lineWidth: 0, blockQuote: false, doubleQuotedAsJSON: true }
  const flow = stringify(value, {
    ...options,
    collectionStyle: 'flow',
    flowCollectionPadding: !Array.isArray(value),
  }).slice(0, -1)
  const fits = typeof value === 'object' && flow.length <= LINE_CHARACTERS_MAX && !flow.includes('\n')
  return fits ? `${key}: ${flow}` : stringify({ [key]: value }, options).slice(0, -1)
}

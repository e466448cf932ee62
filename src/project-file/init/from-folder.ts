import { basename, join } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { compiledServers } from '../../builds/detect/compiled-parts.ts'
import { dockerfileOf, usesSdk } from '../../builds/detect/detect-service.ts'
import { dockerfileProblem, imageLayout } from '../../builds/detect/image-layout.ts'
import { folderProcesses } from '../../builds/detect/folder-processes.ts'
import { languageOf } from '../../builds/languages/generate-dockerfile.ts'
import { partsBelow, runsOnlyParts } from '../../builds/detect/app-facts.ts'
import type { StartProblem } from '../../builds/detect/node-start.ts'
import { procfileOf } from '../../builds/detect/procfile.ts'
import { has, text as sourceText } from '../../builds/detect/project.ts'
import { needsBuild } from '../../builds/tool/buildable.ts'
import { uvWorkspaceApps } from '../../builds/python/workspace-apps.ts'
import { mayBeWorker } from './declared-workers.ts'
import { hasOwnCode, nameUnusedImage, runsWithoutEngine } from './fit-cluster.ts'
import { nameSeparateServers } from './frontends/connect-frontends.ts'
import { findCounterparts, frontendImageProblem } from './frontends/find-counterparts.ts'
import { type Draft, fixWith, type Proposal, untilSet } from './proposal.ts'

type Processes = Awaited<ReturnType<typeof folderProcesses>> & {
  ignoresDockerfile?: boolean
  rootDockerfile?: string
  hasOnlyWorkers?: boolean
}

/** Process types that Procfiles define for interactive use. They would exit immediately as services. */
const INTERACTIVE = new Set(['console', 'rake', 'shell'])
const WATCHER = /(:|--)watch\b/
const REDIS_SERVER = /^(redis|valkey)-server\b/
/** A folder with more is a collection of unrelated apps. */
const PARTS_MAX = 4

/**
 * Adds the services that detection and the Procfile find, in the folder or else in its subfolders.
 * @throws {DeployError} if the folder has nothing to run
 */
export async function addFromFolder(proposal: Proposal): Promise<void> {
  const { folder } = proposal
  const own = withCompiledServers(folder, await processesOf(proposal, '.'))
  const members = uvWorkspaceApps(folder)
  if (own instanceof DeployError || (!own.apps && (members.length > 0 || runsOnlyParts(folder)))) {
    const paths = [...new Set([...partsBelow(folder), ...members])]
    await addParts(proposal, paths)
    dropBundledSites(proposal)
    nameSeparateServers(proposal)
    if (proposal.drafts.length > 0) return
  }
  if (own instanceof DeployError) {
    if (own.details['reason'] !== 'no-service' || !hasOwnCode(folder)) throw own
    addProcesses(proposal, '.', 'web', unrecognised(folder))
    return
  }
  const { apps = [] } = own
  for (const path of apps) {
    const isUnique = apps.filter((other) => basename(other) === basename(path)).length === 1
    const part = await processesOf(proposal, path)
    const known =
      part instanceof DeployError || !part.main ? { main: { notes: [], needsNetwork: true }, others: new Map() } : part
    addProcesses(proposal, path, isUnique ? basename(path) : path, { ...known, isBuilt: !('rootDockerfile' in known) })
  }
  // A workspace lists only the apps in JavaScript.
  const isOtherApp = (path: string) => languageOf(join(folder, path)) ?? dockerfileOf(join(folder, path))
  for (const path of apps.length > 0 ? partsBelow(folder).filter(isOtherApp) : []) {
    const part = apps.includes(path) ? undefined : await processesOf(proposal, path)
    if (part && !(part instanceof DeployError)) addProcesses(proposal, path, basename(path), part)
  }
  const [root] = addProcesses(proposal, '.', 'web', own)
  if (root?.hosts) await addParts(proposal, await findCounterparts(folder, root))
  dropBundledSites(proposal)
}

/** Describes an app whose command has to come from its other files, or from the user. */
function unrecognised(folder: string): Processes {
  return {
    main: { notes: [], needsNetwork: true, isUnrecognised: true },
    isBuilt: needsBuild(folder),
    others: new Map(),
  }
}

/** The servers among a project's modules are treated like the apps of a workspace, unless its own Dockerfile runs it. */
function withCompiledServers(folder: string, own: Processes | DeployError): Processes | DeployError {
  if (!(own instanceof DeployError) && (own.apps || own.main?.dockerfile)) return own

  const apps = compiledServers(folder)
  return apps.length > 0 ? { apps, others: new Map() } : own
}

async function addParts(proposal: Proposal, paths: readonly string[]): Promise<void> {
  if (paths.length > PARTS_MAX) return

  for (const path of paths) {
    const part = await processesOf(proposal, path)
    if (!(part instanceof DeployError) && part.main) addProcesses(proposal, path, basename(path), part)
  }
}

/** A frontend needs no service if another service's image builds it. */
function dropBundledSites({ folder, drafts }: Proposal): void {
  const images = drafts.map(({ rootDockerfile = '' }) => sourceText(folder, rootDockerfile)).join('\n')
  for (const site of drafts.filter(({ isSite, buildsSite }) => isSite || buildsSite))
    if (new RegExp(`^COPY (\\./)?${RegExp.escape(site.keys.path ?? '')}/? `, 'm').test(images))
      drafts.splice(drafts.indexOf(site), 1)
}

async function processesOf(proposal: Proposal, path: string): Promise<Processes | DeployError> {
  const processes = await detectProcesses(proposal, path)
  if (processes instanceof DeployError) return processes

  return { ...processes, hasOnlyWorkers: await hasOnlyWorkers(join(proposal.folder, path), processes) }
}

/** Whether the Procfile's workers are the whole app, so that the process that detection has found is one of them. */
async function hasOnlyWorkers(folder: string, { main, others }: Processes): Promise<boolean> {
  const isWorker = ([type, command]: [string, string]): boolean =>
    type !== 'release' && !INTERACTIVE.has(type) && !WATCHER.test(command) && !REDIS_SERVER.test(command)
  if (!main || procfileOf(folder).has('web') || ![...others].some(isWorker)) return false
  if (main.isSite || main.start?.expectation === 'a static site') return false
  if (has(folder, 'manifest.json') || has(folder, 'fly.toml') || usesSdk(folder)) return false

  return mayBeWorker(folder, imageLayout(folder, dockerfileOf(folder) ?? 'Dockerfile'))
}

/** Passes over a Dockerfile that cannot work in production, if the folder can be built without it. */
async function detectProcesses(proposal: Proposal, path: string): Promise<Processes | DeployError> {
  const { folder, guesses, warnings } = proposal
  const absolute = join(folder, path)
  const attempt = (ignoresDockerfile: boolean): Promise<Processes | DeployError> =>
    folderProcesses(absolute, ignoresDockerfile).catch((error: unknown) => {
      if (error instanceof DeployError) return error
      throw error
    })
  const dockerfile = dockerfileOf(absolute)
  if (dockerfile !== undefined && (await runsWithoutEngine(proposal, path))) {
    nameUnusedImage(proposal, path, dockerfile)
    const found = await attempt(true)
    return { ...(found instanceof DeployError ? unrecognised(absolute) : found), ignoresDockerfile: true }
  }

  const ofFrontend = dockerfile && frontendImageProblem(absolute, dockerfile)
  const problem = dockerfile && (ofFrontend ?? (await dockerfileProblem(absolute, dockerfile)))
  const rootDockerfile = `${path}/${dockerfile}`
  const needsRoot =
    dockerfile &&
    path !== '.' &&
    !ofFrontend &&
    (problem || /\bturbo\S* prune\b|\bpnpm .*--filter/.test(sourceText(absolute, dockerfile)))
  if (needsRoot && !(await dockerfileProblem(folder, rootDockerfile))) {
    const found = await attempt(false)
    guesses.add(`${rootDockerfile} is built from the project's root, because it needs files from there`)
    return found instanceof DeployError ? found : { ...found, rootDockerfile }
  }
  if (!problem) return attempt(false)
  const other = await attempt(true)
  const file = join(path, dockerfile)
  if (!(other instanceof DeployError) && (other.apps ?? other.isBuilt)) {
    guesses.add(`${file} is not used, because ${problem}`)
    return { ...other, ignoresDockerfile: true }
  }
  warnings.add(`${file} may not work in production, because ${problem}. Correct it`)
  return attempt(false)
}

function addProcesses(proposal: Proposal, path: string, name: string, processes: Processes): Draft[] {
  const { folder, guesses, warnings } = proposal
  const { main, others, isBuilt, singleReason, ignoresDockerfile, rootDockerfile } = processes
  const source = (): Draft['keys'] => {
    if (!ignoresDockerfile) return { path, build: isBuilt || undefined }
    return isBuilt ? { path, build: { dockerfile: false } } : { path, container: false }
  }
  const { dockerfile, isSite, isUnrecognised, start } = main ?? {}
  const drafts: Draft[] = []
  if (processes.hasOnlyWorkers) {
    proposal.summary.add(
      `${join(path, 'Procfile')} has no "web" line, so its app gets no host. If it has visitors, add that line`,
    )
  } else if (main) {
    const keys = { ...source(), command: start?.command, ...(main.needsNetwork && { grant: ['net'] }) }
    const draft = proposal.add(name, keys, {
      hosts: [],
      dockerfile,
      rootDockerfile,
      isSite,
      isUnrecognised,
      buildsSite: start?.expectation === 'a static site',
      singleReason,
      buildSteps: start?.steps,
    })
    const notes = main.notes.map((note) => note.replace(/(?<=^|^What )web\b/, draft.key))
    for (const note of notes.slice(1)) proposal.addNote(note)
    if (start?.problem) warnOfStart(proposal, draft, start.problem)
    // A folder that cannot run yet has only the reason as its note.
    if (!start && !isBuilt && notes[0] !== undefined) warnings.add(notes[0])
    draft.comment = notes[0]?.replace(/ \(override .*/, '')
    drafts.push(draft)
  }
  addReleaseCommand(proposal, drafts, others.get('release'))
  for (const [type, command] of others) {
    if (type === 'release') continue
    if (INTERACTIVE.has(type))
      guesses.add(`Skipped the Procfile's "${type}" line, which looks interactive. Run it with p2p exec`)
    else if (WATCHER.test(command))
      warnings.add(
        `the Procfile's "${type}" line was skipped, because it watches files. Check that its other lines are for production`,
      )
    else if (REDIS_SERVER.test(command))
      warnings.add(`the Procfile's "${type}" line was skipped. Run that server with "database"`)
    else {
      const draft = proposal.add(type, { ...source(), command, grant: ['net'] }, { dockerfile, rootDockerfile })
      drafts.push(draft)
      guesses.add(`${draft.key} is a long-running process from the Procfile: ${command}`)
      const image = dockerfile === undefined ? undefined : imageLayout(join(folder, path), dockerfile)
      // Such an entry point would start the server again.
      if (image?.hasEntryPoint && !/\$\{?@|\b(tini|dumb-init)\b/.test(image.startup))
        draft.keys.container = { command: 'env' }
    }
    if (drafts.length === 1) addReleaseCommand(proposal, drafts, others.get('release'))
  }
  return drafts
}

function warnOfStart(proposal: Proposal, draft: Draft, { text, key, value }: StartProblem): void {
  const place = draft.keys.path === '.' ? '' : `in ${draft.keys.path}, `
  const example = value === undefined ? '' : `: ${value}`

  const path = key.split('.')
  const fix = value === undefined ? {} : fixWith(draft, 'Use this command', { path, set: value })
  // `build: COMMAND` is a fix too, so the outer key decides.
  proposal.warn(place + text + example, { ...fix, ...untilSet(draft, ...path.slice(0, 1)), isFatal: true })
}

function addReleaseCommand({ guesses }: Proposal, [first]: Draft[], release: string | undefined): void {
  if (!first || release === undefined) return
  first.keys.release = release
  guesses.add(`The Procfile's release command runs before each new version of ${first.key} starts: ${release}`)
}

import { DeployError } from '../../base/errors.ts'
import { isWebAppManifest, isWholeSite, type Manifest } from '../../service/index.ts'
import { readJsonFile } from '../packing/read-service.ts'
import { type Detection, detectionNotes, detectService, dockerfileOf, usesSdk } from './detect-service.ts'
import { singleInstanceReason } from './local-state.ts'
import { startScriptName, startsPreview } from './node-apps.ts'
import { nodeStart, type NodeStart } from './node-start.ts'
import { expandScript, procfileOf, withPython3 } from './procfile.ts'
import { hasBuildScript, needsBuild, workspaceApps } from '../tool/buildable.ts'
import { languageOf } from '../languages/generate-dockerfile.ts'
import { frameworkOf } from './frameworks.ts'
import { mainScript } from './python-apps.ts'
import { RUNTIMES, runtimesOf } from './runtime-pins.ts'
import { has } from './project.ts'

/** What a folder runs, according to detection and its Procfile. */
export interface FolderProcesses {
  /** The process that deploying the folder itself starts. */
  main?: {
    notes: string[]
    needsNetwork: boolean
    dockerfile?: string | undefined
    isSite?: boolean
    /** Set if detection has found code, but no server in it. */
    isUnrecognised?: boolean
    start?: NodeStart
  }
  /** Why the main process should not have a second instance. */
  singleReason?: string | undefined
  /** Set if a node should install and build it. */
  isBuilt?: boolean
  /** The folders of a workspace's apps, if the workspace itself runs nothing. */
  apps?: string[]
  /** The Procfile's other lines, including `release`, by process type. */
  others: Map<string, string>
}

/** What is known about a folder before detection. */
interface FolderFacts extends Pick<FolderProcesses, 'others' | 'singleReason'> {
  folder: string
  /** Its manifest, not yet validated. */
  raw: Record<string, unknown>
  /** The lines of `others` as the Procfile has them. */
  lines: [type: string, line: string][]
}

/**
 * @param folder an absolute path
 * @param ignoresDockerfile whether to describe the folder as if it had none
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if the folder has nothing to run
 */
export async function folderProcesses(folder: string, ignoresDockerfile = false): Promise<FolderProcesses> {
  const found = await readJsonFile(folder, 'manifest.json')
  const raw = isWebAppManifest(found) ? {} : found
  const lines = [...procfileOf(folder)].filter(([type]) => type !== 'web')
  const others = new Map(lines.map(([type, line]) => [type, withPython3(expandScript(folder, line))]))
  const singleReason = singleInstanceReason(folder, raw as Manifest)
  const isDescribed =
    Object.keys(raw).length > 0 || (!ignoresDockerfile && dockerfileOf(folder) !== undefined) || usesSdk(folder)
  const language = isDescribed ? undefined : languageOf(folder)
  if (language !== undefined) {
    const name = frameworkOf(folder)?.name ?? RUNTIMES[language].title
    return { main: { notes: [`web is a ${name} app`], needsNetwork: true }, singleReason, isBuilt: true, others }
  }

  const facts = { folder, raw, lines, others, singleReason }
  try {
    return detectedProcesses(facts, await detectService(folder, raw, ignoresDockerfile))
  } catch (error) {
    if (!(error instanceof DeployError)) throw error

    const apps = await workspaceApps(folder)
    return apps.length > 0 ? { apps, others: new Map() } : expectedProcesses(facts, error)
  }
}

/** Describes a folder that can run as it is. */
function detectedProcesses(facts: FolderFacts, detection: Detection): FolderProcesses {
  const { folder, raw, lines, others, singleReason } = facts
  const { kind } = detection
  const start = kind === 'program' && detection.program.why.includes('the script') ? nodeStart(folder) : {}

  return {
    main: {
      notes: notesOf(folder, detection, start),
      needsNetwork: kind === 'program' || kind === 'dockerfile' || (raw as Manifest).permissions?.net === true,
      start,
      isSite: kind === 'site' || isWholeSite(raw as Manifest),
      dockerfile: usedDockerfile(facts, detection),
    },
    singleReason: kind === 'described' && !raw['web'] ? 'it serves no HTTP requests' : singleReason,
    isBuilt: start.steps !== undefined || isBuiltOnNode(facts, detection),
    // An image has its own programs, so its commands stay as they are written.
    others: kind === 'dockerfile' ? new Map(lines) : others,
  }
}

function notesOf(folder: string, detection: Detection, start: NodeStart): string[] {
  if (detection.kind === 'described') return ['web runs as its manifest.json or main file describes']
  return start.command === undefined ? detectionNotes(folder, 'web', detection, true) : [startNote(start)]
}

function usedDockerfile({ folder, raw }: FolderFacts, detection: Detection): string | undefined {
  if (detection.kind === 'dockerfile') return detection.name
  return raw['container'] ? (dockerfileOf(folder) ?? 'Dockerfile') : undefined
}

function isBuiltOnNode({ folder, raw }: FolderFacts, { kind }: Detection): boolean {
  if (kind === 'site') return hasBuildScript(folder)
  return (kind === 'program' || raw['exec'] !== undefined) && needsBuild(folder)
}

/**
 * Describes a folder that detection has refused, but that may run once it is built.
 * @throws {DeployError} the refusal, if nothing suggests that
 */
function expectedProcesses(facts: FolderFacts, refusal: DeployError): FolderProcesses {
  const { folder, lines, others, singleReason } = facts
  const { reason } = refusal.details
  const isUnbuilt = reason === 'not-built'
  const isBuilt = needsBuild(folder) || hasProductionScript(folder)
  const start = has(folder, 'package.json') && !procfileOf(folder).has('web') ? nodeStart(folder) : {}

  if (isUnbuilt && runtimesOf(folder).every((each) => each === 'python') && mainScript(folder) && lines.length === 0)
    return { main: { notes: [], needsNetwork: true, isUnrecognised: true }, singleReason, isBuilt, others }

  if (isBuilt && (isUnbuilt || (others.size === 0 && promisesApp(folder, start)))) {
    const notes = [startNote(start)]
    if (isUnbuilt && !has(folder, 'package.json') && !has(folder, 'go.mod')) notes.push(refusal.message)
    return { main: { notes, start, needsNetwork: true }, singleReason, isBuilt, others }
  }

  if (isUnbuilt) return { main: { notes: [refusal.message], needsNetwork: true }, singleReason, others }
  if (reason === 'no-service' && lines.some(([type]) => type !== 'release')) return { isBuilt, others }
  throw refusal
}

function hasProductionScript(folder: string): boolean {
  return startScriptName(folder) !== undefined && !startsPreview(folder)
}

/** Whether package.json suggests that there is something to run after a build. */
function promisesApp(folder: string, start: NodeStart): boolean {
  if (hasBuildScript(folder) || hasProductionScript(folder) || start.command !== undefined) return true
  return start.problem !== undefined && startScriptName(folder) !== undefined
}

function startNote({ command, expectation, steps }: NodeStart): string {
  if (command === undefined)
    return `What web runs is detected after its build${expectation === undefined ? '' : `. It is probably ${expectation}`}`
  return `web runs "${command}", because ${steps && command !== 'next start' ? 'the other steps belong to its build' : 'package.json has no start script for production'}`
}

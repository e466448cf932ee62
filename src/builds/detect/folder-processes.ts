import { DeployError } from '../../base/errors.ts'
import { isWebAppManifest, isWholeSite, type Manifest } from '../../service/index.ts'
import { readJsonFile } from '../packing/read-service.ts'
import { detectionNotes, detectService, dockerfileOf, usesSdk } from './detect-service.ts'
import { singleInstanceReason } from './local-state.ts'
import { startScriptName, startsPreview } from './node-apps.ts'
import { nodeStart, type NodeStart } from './node-start.ts'
import { expandScript, procfileOf, withPython3 } from './procfile.ts'
import { hasBuildScript, needsBuild, workspaceApps } from '../tool/buildable.ts'
import { languageOf } from '../languages/generate-dockerfile.ts'
import { frameworkOf } from './frameworks.ts'
import { RUNTIMES } from './runtime-pins.ts'
import { has } from './project.ts'

/** What a folder runs, according to detection and its Procfile. */
export interface FolderProcesses {
  /** The process that deploying the folder itself starts. */
  main?: {
    notes: string[]
    needsNetwork: boolean
    dockerfile?: string | undefined
    isSite?: boolean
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
  try {
    const detection = await detectService(folder, raw, ignoresDockerfile)
    const { kind } = detection
    const start = kind === 'program' && detection.program.why.includes('the script') ? nodeStart(folder) : {}
    const notes =
      kind === 'described'
        ? ['web runs as its manifest.json or main file describes']
        : start.command !== undefined
          ? [startNote(start)]
          : detectionNotes(folder, 'web', detection, true)
    const needsNetwork = kind === 'program' || kind === 'dockerfile' || (raw as Manifest).permissions?.net === true
    // An image has its own programs, so its commands stay as they are written.
    const isBuilt =
      start.steps !== undefined ||
      (kind === 'site'
        ? hasBuildScript(folder)
        : (kind === 'program' || raw['exec'] !== undefined) && needsBuild(folder))
    return {
      main: {
        notes,
        needsNetwork,
        start,
        isSite: kind === 'site' || isWholeSite(raw as Manifest),
        dockerfile:
          kind === 'dockerfile'
            ? detection.name
            : raw['container']
              ? (dockerfileOf(folder) ?? 'Dockerfile')
              : undefined,
      },
      singleReason: kind === 'described' && !raw['web'] ? 'it serves no HTTP requests' : singleReason,
      isBuilt,
      others: kind === 'dockerfile' ? new Map(lines) : others,
    }
  } catch (error) {
    if (!(error instanceof DeployError)) throw error
    const apps = await workspaceApps(folder)
    if (apps.length > 0) return { apps, others: new Map() }
    const hasScript = startScriptName(folder) !== undefined && !startsPreview(folder)
    const isBuilt = needsBuild(folder) || hasScript
    const isUnbuilt = error.details['reason'] === 'not-built'
    const start = has(folder, 'package.json') && !procfileOf(folder).has('web') ? nodeStart(folder) : {}
    const isExpected =
      hasBuildScript(folder) ||
      hasScript ||
      start.command !== undefined ||
      (start.warning !== undefined && startScriptName(folder) !== undefined)
    if (isBuilt && (isUnbuilt || (isExpected && others.size === 0)))
      return {
        main: {
          notes: [
            startNote(start),
            ...(isUnbuilt && !has(folder, 'package.json') && !has(folder, 'go.mod') ? [error.message] : []),
          ],
          start,
          needsNetwork: true,
        },
        singleReason,
        isBuilt,
        others,
      }
    if (isUnbuilt) return { main: { notes: [error.message], needsNetwork: true }, singleReason, others }
    if (error.details['reason'] === 'no-service' && lines.some(([type]) => type !== 'release'))
      return { isBuilt, others }
    throw error
  }
}

function startNote({ command, expectation, steps }: NodeStart): string {
  if (command === undefined)
    return `What web runs is detected after its build${expectation === undefined ? '' : `. It is probably ${expectation}`}`
  return `web runs "${command}", because ${steps && command !== 'next start' ? 'the other steps belong to its build' : 'package.json has no start script for production'}`
}

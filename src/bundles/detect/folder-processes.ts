import { DeployError } from '../../base/errors.ts'
import { isWebAppManifest, type Manifest } from '../../service/index.ts'
import { readJsonFile } from '../archive/pack-bundle.ts'
import { detectionNotes, detectService } from './detect-service.ts'
import { frameworkFolders, volumesLine } from './framework-folders.ts'
import { expandScript, procfileOf, withPython3 } from './procfile.ts'

/** What a folder runs, according to detection and its Procfile. */
export interface FolderProcesses {
  /** The process that deploying the folder itself starts. */
  main?: { notes: string[]; needsNetwork: boolean }
  /** Set if the folder runs as a program whose framework needs volumes. `line` is for `p2p.yaml`. */
  storage?: { framework: string; line: string } | undefined
  /** The Procfile's other lines, including `release`, by process type. */
  others: Map<string, string>
}

/**
 * @param folder an absolute path
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if the folder has nothing to run
 */
export async function folderProcesses(folder: string): Promise<FolderProcesses> {
  const found = await readJsonFile(folder, 'manifest.json')
  const raw = isWebAppManifest(found) ? {} : found
  const lines = [...procfileOf(folder)].filter(([type]) => type !== 'web')
  const others = new Map(lines.map(([type, line]) => [type, withPython3(expandScript(folder, line))]))
  try {
    const detection = await detectService(folder, raw)
    const { kind } = detection
    const notes =
      kind === 'described'
        ? ['web runs as its manifest.json or main file describes']
        : detectionNotes(folder, 'web', detection, true)
    const needsNetwork = kind === 'program' || kind === 'dockerfile' || (raw as Manifest).permissions?.net === true
    const framework = kind === 'program' || raw['exec'] ? frameworkFolders(folder) : undefined
    const line = framework && volumesLine(framework)
    const storage = framework && line ? { framework: framework.name, line } : undefined
    // An image has its own programs, so its commands stay as they are written.
    return { main: { notes, needsNetwork }, storage, others: kind === 'dockerfile' ? new Map(lines) : others }
  } catch (error) {
    if (!(error instanceof DeployError)) throw error
    if (error.details['reason'] === 'not-built') return { main: { notes: [error.message], needsNetwork: true }, others }
    if (error.details['reason'] === 'no-service' && lines.some(([type]) => type !== 'release')) return { others }
    throw error
  }
}

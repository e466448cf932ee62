import { posix } from 'node:path'
import { appCode, codeSigns, dataFolder } from './app-code.ts'
import { DOCKERFILES } from './detect-service.ts'
import { imageLayout } from './image-layout.ts'
import { has } from './project.ts'

/**
 * Warns of the data folders of an app that runs without its Dockerfile. Nothing gives them a volume.
 * @param paths the files in the folder
 */
export function unkeptFolderWarnings(folder: string, paths: readonly string[]): string[] {
  const dockerfile = DOCKERFILES.find((file) => has(folder, file))
  if (dockerfile === undefined) return []
  const warning = (evidence: string, folders: readonly string[]): string[] => {
    const volumes = folders.map((path, index) => `data${index === 0 ? '' : index + 1}:${path}`).join(', ')
    return [
      `Warning: ${evidence} ${folders.join(', ')}, but each start resets the app's folder. To keep files there, add "volumes: [${volumes}]" to p2p.yaml`,
    ]
  }
  const { directory, volumes } = imageLayout(folder, dockerfile)
  const declared = volumes.flatMap((path) =>
    directory !== undefined && path.startsWith(`${directory}/`) ? posix.relative(directory, path) : [],
  )
  if (declared.length > 0) return warning(`${dockerfile} has a VOLUME for`, declared)
  const code = appCode(folder, paths)
  const named = dataFolder(folder, code)
  return named !== undefined && codeSigns(code).writesFiles ? warning('the code names the data folder', [named]) : []
}

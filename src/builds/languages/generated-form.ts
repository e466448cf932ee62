import { realpath } from 'node:fs/promises'
import { posix } from 'node:path'
import { HOME_PATH, JAVA_COMMAND, type Manifest, PRODUCTION_DEFAULTS } from '../../service/index.ts'
import type { ProjectSettings } from '../packing/project-settings.ts'
import { dockerfileOf, usesSdk } from '../detect/detect-service.ts'
import { procfileReleaseCommand } from '../detect/procfile.ts'
import { parseCommand } from '../detect/project.ts'
import { type Language, RUNTIMES } from '../detect/runtime-pins.ts'
import { writtenManifest } from '../packing/read-service.ts'
import { generateDockerfile, languageOf, withExec } from './generate-dockerfile.ts'
import { GENERATED_MARK } from './generated-context.ts'
import { inContainer, startLine } from './start-line.ts'
import { APP_HOME, type TemplateSettings } from './template.ts'

/** The JVM and Rails start slowly on a small machine. */
export const GENERATED_START_MS = 120_000

/** How a folder without a Dockerfile can run as a container. */
interface GeneratedForm {
  language: Language
  title: string
  /** Whether the service has the key `container`. */
  isRequested: boolean
  /** Names a setting that only a program can have. */
  obstacle: string | undefined
  /** Turns the settings of a program into those of a container, so that one `p2p.yaml` suits both forms. */
  generate(): Promise<{ project: ProjectSettings; notes: string[] }>
}

/** @returns undefined if the folder has a Dockerfile, or no language with a template, or must not be a container */
export async function generatedForm(
  path: string,
  project: ProjectSettings,
  settings: Omit<TemplateSettings, 'volumes' | 'start'> & { dockerfile?: false | undefined },
): Promise<GeneratedForm | undefined> {
  const folder = await realpath(path)
  const written = await writtenManifest(folder, project)
  const { container, web } = written
  const dockerfile = settings.dockerfile === false ? undefined : dockerfileOf(folder)
  const isOther = dockerfile ?? container?.image ?? container?.build ?? web?.files
  const { command } = project
  const language =
    isOther || (container as unknown) === false || usesSdk(folder) ? undefined : languageOf(folder, command)
  if (language === undefined) return undefined
  const generate: GeneratedForm['generate'] = async () => {
    const listens = project.listens || command === undefined
    const own = {
      ...settings,
      start: command,
      volumes: project.volumes.map((each) => volumePath(each.name, each.path)),
    }
    const { text, notes, port, directory } = await generateDockerfile(folder, language, own)
    const inline = text + GENERATED_MARK
    const volumes = project.volumes.map((each) => ({
      ...each,
      path: posix.resolve(directory, volumePath(each.name, each.path)),
    }))
    const marks = defaultsVariables(folder, language, command)
    const defaults = marks && { env: { ...marks, ...container?.env } }
    const manifest = {
      startTimeoutMs: written.startTimeoutMs ?? GENERATED_START_MS,
      ...project.manifest,
      ...(listens && { ports: { http: 0 }, web: { port: 'http', ...web } }),
      ...(command === undefined && { release: written.release ?? procfileReleaseCommand(folder) }),
      // The whole container is writable.
      scratch: undefined,
      // Without an init process, a program that does not handle SIGTERM would ignore it.
      container: {
        init: true,
        ...(listens && { ports: { http: port } }),
        ...container,
        ...defaults,
        build: { inline },
      },
    }
    const permissions = { ...project.permissions, net: project.permissions.net || listens }
    return {
      project: { ...project, manifest, permissions, volumes, command: command && containerCommand(command, listens) },
      notes,
    }
  }
  const obstacle = programSetting(written, project, settings.variables)
  return { language, title: RUNTIMES[language].title, isRequested: container !== undefined, obstacle, generate }
}

/** Returns the variables with which a container asks for the defaults of a new service. */
function defaultsVariables(
  folder: string,
  language: Language,
  command: string | undefined,
): Record<string, string> | undefined {
  if (language === 'python') return { [PRODUCTION_DEFAULTS]: '0' }
  if (language !== 'java') return undefined

  const line = command ?? startLine(folder, language) ?? ''
  const options = line.match(/-X[\w:=.]+|JAVA_OPTS|build\/install\//g) ?? []
  return { [PRODUCTION_DEFAULTS]: '0', [JAVA_COMMAND]: ['java', ...options, '...'].join(' ') }
}

/** Returns where a program's volume is in a generated image. A relative path starts at the service's folder. */
export function volumePath(name: string, path: string | undefined): string {
  if (path === undefined) return `/data/${name}`
  return path.startsWith(HOME_PATH) ? path.replace(HOME_PATH, APP_HOME) : path
}

/** Adapts a program's command to a generated image. */
export function containerCommand(command: string, listens: boolean): string {
  const line = listens ? inContainer(command) : command
  const needsShell = parseCommand(line).command === '' || /\$|^\w+=/.test(line)
  return needsShell ? withExec(line) : line
}

function programSetting(
  manifest: Manifest,
  { command, permissions }: ProjectSettings,
  variables: readonly string[],
): string | undefined {
  const key = ['exec', 'kind', 'files', 'user', 'ports'].find((each) => manifest[each] !== undefined)
  const paths = [permissions, manifest.permissions].flatMap((each) => [...(each?.read ?? []), ...(each?.write ?? [])])
  if (key !== undefined) return `"${key}"`
  if (paths.length > 0) return `access to ${paths[0]}`
  return variables.includes('PATH')
    ? 'its own PATH'
    : /\{(data|folder)\}/.exec(JSON.stringify([manifest, command]))?.[0]
}

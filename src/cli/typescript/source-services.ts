import { existsSync } from 'node:fs'
import { delimiter, join, relative, sep } from 'node:path'
import { CliError } from '../../base/errors.ts'
import { hasPythonService } from '../../builds/detect/detect-service.ts'
import type { CliContext } from '../../client/context.ts'
import { tryChild } from '../../platform/os/index.ts'
import { describeToolArgs, pythonDirectory } from '../../platform/release-files.ts'
import { standInVariables } from '../../project-file/develop/stand-in-variables.ts'
import type { LocalProject, LocalService } from '../../project-file/project/local-project.ts'
import { linkPackage } from '../develop/link-package.ts'
import type { TypedMethod, TypedService } from './client-types.ts'

const LOAD_MS_MAX = 60_000
const OUTPUT_BYTES_MAX = 64 * 2 ** 20
const ERROR_LINES_MAX = 20
const PROCESSES_MAX = 4
const METHODS = /^p2p-methods: (.*)$/m

/** The node adds these to every service. */
const ADDED_METHODS = ['ping', 'get_service_info'].map((name) => ({ name, description: '', params: null, result: {} }))

export interface SourceMethod extends TypedMethod {
  on?: string | readonly string[]
}

export interface DescribedSource extends TypedService {
  method_details: readonly SourceMethod[]
}

/**
 * Loads each service in a process of its own, without starting it, and lists its methods.
 * @param outputFolder the real path of the folder from which the generated file refers to the source
 * @throws {CliError} P2P_CLI_TOOL_FAILED if a service's code does not load
 */
export async function describeSources(
  cli: CliContext,
  project: LocalProject,
  services: readonly LocalService[],
  outputFolder: string,
): Promise<DescribedSource[]> {
  const described: DescribedSource[] = []
  for (let first = 0; first < services.length; first += PROCESSES_MAX) {
    const batch = services.slice(first, first + PROCESSES_MAX)
    described.push(...(await Promise.all(batch.map((service) => describe(cli, project, service, outputFolder)))))
  }
  return described
}

async function describe(
  cli: CliContext,
  project: LocalProject,
  { key, nameInCluster, sdkFolder: folder = '' }: LocalService,
  outputFolder: string,
): Promise<DescribedSource> {
  const { all: env, keys, manifest } = await standInVariables(cli, project, key)
  const options = {
    cwd: folder,
    env,
    timeout: LOAD_MS_MAX,
    killSignal: 'SIGKILL',
    maxBuffer: OUTPUT_BYTES_MAX,
  } as const
  const isPython = hasPythonService(folder)
  const typeScript = join(folder, 'main.ts')
  const isTypeScript = !isPython && existsSync(typeScript)

  if (isPython) env['PYTHONPATH'] = [pythonDirectory(), env['PYTHONPATH']].filter(Boolean).join(delimiter)
  else linkPackage(folder)

  const config = JSON.stringify({ ...manifest.config, ...(typeof keys.config === 'object' && keys.config) })
  const { error, stdout, stderr } = isPython
    ? await tryChild('python3', ['-B', '-m', 'layers._describe'], options)
    : await tryChild(process.execPath, [...describeToolArgs(), isTypeScript ? typeScript : 'main.js'], {
        ...options,
        input: config,
      })

  const printed = METHODS.exec(stdout)?.[1]
  if (printed === undefined) throw loadError(key, error, stderr)

  const methods = (JSON.parse(printed) as Partial<SourceMethod>[]).map(
    (method) => ({ params: null, result: null, ...method }) as SourceMethod,
  )
  const path = relative(outputFolder, join(folder, 'main.js')).split(sep).join('/')
  return {
    key,
    info: { name: nameInCluster, description: '' },
    method_details: [...methods, ...ADDED_METHODS],
    // With this extension, the specifier finds main.ts under every setting of `moduleResolution`.
    module: isTypeScript ? path.replace(/^(?!\.\.\/)/, './') : undefined,
  }
}

function loadError(key: string, error: { code?: unknown; killed?: boolean } | null, stderr: string): CliError {
  const lines = stderr
    .trimEnd()
    .split('\n')
    .filter((line) => !/^\s+at .*node:|^Node\.js v/.test(line))
  const cause =
    error?.code === 'ENOENT'
      ? 'python3 is not installed. Install Python 3.9 or later'
      : error?.killed
        ? `its code did not load within ${LOAD_MS_MAX / 1_000} s. Move what it waits for to initialize`
        : 'its code did not load. Fix the error or install its packages'
  const message = `Cannot read the methods of ${key}: ${cause}, or take the types from the cluster with --running`
  return new CliError('P2P_CLI_TOOL_FAILED', [message, ...lines.slice(-ERROR_LINES_MAX)].join('\n').trimEnd())
}

import { hash } from 'node:crypto'
import { existsSync, realpathSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { RpcError } from '../../../base/errors.ts'
import { redactSecrets } from '../../../base/secrets/redact-secrets.ts'
import { pythonCompileAdvice } from '../../../base/services/compile-failure.ts'
import { withError } from '../../../base/services/error-lines.ts'
import type { Clock } from '../../../base/time.ts'
import { createLineReader } from '../../../platform/os/index.ts'
import { PYTHON_PACKAGES } from '../../../service/definition/built-folder.ts'
import type { ProcessExit } from '../../processes/exit-text.ts'
import type { ServiceLog } from '../../processes/output/service-log.ts'
import { installationOf } from '../../processes/program-installation.ts'
import { pythonPackagesOf } from '../../processes/service-directories.ts'
import { servicePath } from '../../processes/service-path.ts'
import type { BuildProcess, ServiceSpec } from '../../service-spec.ts'

const REQUIREMENTS = 'requirements.txt'
/** Stack traces are read by this name: a frame below it is not the service's own code. */
const SITE_PACKAGES = 'site-packages'
export const INSTALL_MS_MAX = 15 * 60_000
const INSTALL_MEMORY_MB = 2_048
const OUTPUT_LINES_MAX = 200
const INCLUDES_MAX = 32
const FILE_SEPARATOR = '\n#\0\n'
/** A requirement that is a file or folder of the service. */
const LOCAL_REQUIREMENT = /^\s*(?:-e\s*|-f\s*|--find-links[\s=]*)?\.|\.whl\s*$/m

type Folders = readonly [string, ...string[]]

export interface PythonPackagesNeeds {
  clock: Clock
  runBuildProcess(process: BuildProcess): Promise<ProcessExit>
  logOf(service: string): ServiceLog
}

/** Installs requirements.txt for the services that no build has prepared, once for each content. pip runs in the sandbox of builds. */
export class PythonPackages {
  readonly #needs: PythonPackagesNeeds
  readonly #stateDirectory: string
  readonly #stopping = new AbortController()
  readonly #installing = new Map<string, Promise<void>>()
  /** The number of processes that use each folder. */
  readonly #users = new Map<string, number>()

  constructor(needs: PythonPackagesNeeds, stateDirectory: string) {
    this.#needs = needs
    this.#stateDirectory = stateDirectory
  }

  /**
   * @returns the folder with the packages; undefined if the service needs none from this node
   * @throws {RpcError} P2P_SERVICE_START_FAILED with pip's error
   */
  async ensure({ name, folder, source }: ServiceSpec, python: string): Promise<string | undefined> {
    if (existsSync(join(folder, PYTHON_PACKAGES))) return undefined
    const requirements = await requirementsOf(folder)
    if (!/^\s*[^\s#]/m.test(requirements)) return undefined

    const inputs = [requirements, realpathSync(python), LOCAL_REQUIREMENT.test(requirements) && folder]
    const key = hash('sha256', JSON.stringify(inputs)).slice(0, 16)
    const target = join(pythonPackagesOf(realpathSync(this.#stateDirectory), name), key)
    const packages = join(target, SITE_PACKAGES)
    if (existsSync(packages)) return packages

    const installed =
      this.#installing.get(target) ??
      this.#install(name, [realpathSync(folder), ...(source?.siblings ?? [])], python, target)
    this.#installing.set(target, installed)
    await installed.finally(() => this.#installing.delete(target))
    return packages
  }

  /** Keeps a folder from being deleted. @returns a function that releases it */
  use(folder: string): () => void {
    this.#users.set(folder, (this.#users.get(folder) ?? 0) + 1)
    return () => {
      const left = (this.#users.get(folder) ?? 0) - 1
      if (left > 0) this.#users.set(folder, left)
      else this.#users.delete(folder)
    }
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new RpcError('P2P_RPC_CANCELLED', 'the node is stopping'))
    await Promise.allSettled(this.#installing.values())
  }

  /** @param folders the service's own, followed by those of its local packages */
  async #install(service: string, folders: Folders, python: string, target: string): Promise<void> {
    const work = `${target}.new`
    await rm(work, { recursive: true, force: true })
    await mkdir(join(work, 'packages'), { recursive: true })
    this.#needs.logOf(service).write('INFO', `Installing the packages of ${REQUIREMENTS}`, {})

    try {
      await this.#runPip(folders, python, work)
      await mkdir(target, { recursive: true })
      await rename(join(work, 'packages'), join(target, SITE_PACKAGES))
    } finally {
      await rm(work, { recursive: true, force: true })
    }

    for (const name of await readdir(dirname(target))) {
      const path = join(dirname(target), name)
      const isNeeded = this.#users.has(join(path, SITE_PACKAGES)) || this.#installing.has(path.replace(/\.new$/, ''))
      if (!isNeeded) await rm(path, { recursive: true, force: true })
    }
  }

  async #runPip([folder, ...siblings]: Folders, python: string, work: string): Promise<void> {
    const late = new AbortController()
    const limit = this.#needs.clock.after(INSTALL_MS_MAX, () => {
      late.abort(installError(`pip did not finish within ${INSTALL_MS_MAX / 60_000} minutes`))
    })
    const lines: string[] = []
    const keep = (line: string): void => {
      if (lines.push(redactSecrets(line)) > OUTPUT_LINES_MAX) lines.shift()
    }

    const options = ['--no-input', '--no-cache-dir', '--disable-pip-version-check', '--target', join(work, 'packages')]
    const exit = await this.#needs
      .runBuildProcess({
        command: [python, '-m', 'pip', 'install', ...options, '-r', REQUIREMENTS],
        cwd: folder,
        env: { HOME: work, TMPDIR: work },
        path: [],
        writable: [work],
        readable: [
          folder,
          ...siblings,
          ...installationOf(python, servicePath(), () => true).filter((path) => existsSync(path)),
        ],
        memoryMb: INSTALL_MEMORY_MB,
        isUrgent: true,
        signal: AbortSignal.any([this.#stopping.signal, late.signal]),
        takeOutput: (...streams) => streams.forEach((input) => createLineReader({ input }).on('line', keep)),
      })
      .finally(() => limit.cancel())
    if (exit.code === 0) return

    if (lines.at(-1)?.endsWith('No module named pip')) throw installError('this node has no pip. Install python3-pip')
    if (exit.ranOutOfMemory) throw installError(`pip needed more than ${INSTALL_MEMORY_MB} MB. Use "build" in p2p.yaml`)
    throw installError(
      pythonCompileAdvice(lines) ?? withLine(withError('pip failed', lines), await requirementsOf(folder)),
    )
  }
}

/** pip names the line of an invalid requirement, but not of one that it cannot find. */
function withLine(failure: string, requirements: string): string {
  const [, name] = /(?:distribution found for|satisfies the requirement) ([\w.-]+)/.exec(failure) ?? []
  const [own = ''] = requirements.split(FILE_SEPARATOR)
  const index = own.split('\n').findIndex((line) => name !== undefined && /^[\w.-]+/.exec(line)?.[0] === name)
  return index < 0 ? failure : `${failure} (${REQUIREMENTS}:${index + 1})`
}

function installError(reason: string): RpcError {
  return new RpcError('P2P_SERVICE_START_FAILED', `cannot install ${REQUIREMENTS}: ${reason}`)
}

/** Returns requirements.txt, followed by the files that it includes. */
async function requirementsOf(folder: string): Promise<string> {
  const paths = [join(folder, REQUIREMENTS)]
  const texts: string[] = []
  for (const path of paths) {
    const text = await readFile(path, 'utf8').catch(() => '')
    texts.push(text)
    for (const [, name = ''] of text.matchAll(/^\s*(?:-[rc]|--requirement|--constraint)[\s=]*(\S+)/gm)) {
      const included = join(dirname(path), name)
      if (paths.length < INCLUDES_MAX && included.startsWith(`${folder}/`)) paths.push(included)
    }
  }
  return texts.join(FILE_SEPARATOR)
}

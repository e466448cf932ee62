import { existsSync, realpathSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { runChild } from '../../platform/os/index.ts'
import type { Settings } from '../../service/child/child-message.ts'
import { builtPath } from '../../service/definition/built-folder.ts'
import { PROCESSES_MAX } from '../../service/definition/manifest.ts'
import { scratchOf } from '../../service/definition/program-folders.ts'
import { ExecFiles } from '../processes/exec-files.ts'
import { readOnlyAdvice, systemFolderAdvice } from '../processes/folder-advice.ts'
import { homeVariables } from '../processes/program-home.ts'
import { openLayout, type ProgramLayout } from '../processes/program-layout.ts'
import { chownTree, makeWorldReadable, type ProgramUser, programUser } from '../processes/program-user.ts'
import type { Confinement } from '../processes/sandbox-view.ts'
import { startProblem } from '../processes/start-problem.ts'
import { dataDirectoryOf } from '../processes/service-directories.ts'
import { ownNodeFiles, packageManagerAdvice, servicePath } from '../processes/service-path.ts'
import type { SpawnRequest } from '../processes/spawn-process.ts'
import { findCommand, systemTools } from '../processes/system-tools.ts'
import { expandPlaceholders, expandUses, expandVolumes, type Placeholders, portOf } from './placeholders.ts'
import type { RunSpec } from './instance-run.ts'
import { defaultVariables, serviceVariables } from './service-variables.ts'
import { TRUST_VARIABLE, writeTrustedCertificates } from './trusted-certificates.ts'
import { linkProgramFiles } from '../writes/kept-files.ts'
import { isWatched } from '../writes/write-watch.ts'

/** The part of a {@link SpawnRequest} that the service determines. */
type ServicePart = Pick<SpawnRequest, 'instance' | 'command' | 'cwd' | 'env' | 'confinement' | 'limits'>

/** What was found when a deployed version last started. Finding it takes three processes, which its commands save. */
const foundAtStart = new WeakMap<RunSpec['spec'], { user: ProgramUser | undefined; ownFile: string | undefined }>()
/** The environment of the latest instance, for as long as it runs. */
const running = new WeakMap<RunSpec['spec'], ProgramEnvironment>()

/**
 * The environment shared by a service's main program, its health check scripts and user commands. All get the same directory, variables,
 * files, user and permissions.
 */
export class ProgramEnvironment {
  readonly #runSpec: RunSpec
  readonly #stateDirectory: string
  readonly #user: ProgramUser | undefined
  readonly #files: ExecFiles | undefined
  readonly #layout: ProgramLayout
  readonly #certificates: string | undefined
  /** A file that the program wrote to its own directory at a time when the directory was writable; undefined if there is no such file. */
  readonly ownFile: string | undefined
  #values: Required<Placeholders>

  private constructor(
    runSpec: RunSpec,
    values: Required<Placeholders>,
    own: {
      stateDirectory: string
      user: ProgramUser | undefined
      files: ExecFiles | undefined
      layout: ProgramLayout
      certificates: string | undefined
      ownFile: string | undefined
    },
  ) {
    this.#runSpec = runSpec
    this.#values = values
    this.#certificates = own.certificates
    this.#stateDirectory = own.stateDirectory
    this.#user = own.user
    this.#files = own.files
    this.#layout = own.layout
    this.ownFile = own.ownFile
  }

  /**
   * Creates the writable folders and the files of `exec.files`.
   * @param ports ports of the running instance
   * @param command the ID of a command other than the main program
   * @param adopted set for a program that is already running, with its directory of `exec.files`
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a placeholder has no value; P2P_SERVICE_START_FAILED if the user does not exist
   */
  static async prepare(
    files: Files,
    stateDirectory: string,
    runSpec: RunSpec,
    ports: Readonly<Record<string, number>>,
    { command, adopted }: { command?: string; adopted?: { files?: string | undefined } } = {},
  ): Promise<ProgramEnvironment> {
    const { spec, id } = runSpec
    const state = realpathSync(stateDirectory)
    const folder = realpathSync(spec.folder)
    const data = dataDirectoryOf(state, spec.name)
    await files.makeDirectory(data)
    const known = command === undefined ? undefined : foundAtStart.get(spec)
    const user = known ? known.user : await programUser(spec.manifest.user)
    const tools = await systemTools()
    const layout = await openLayout({ stateDirectory: state, folder, spec, user, tools, instance: id, command })
    const writable = [data, ...layout.kept]
    // Data is replaced only while its service is stopped, so a health check need not search it for another user's files.
    const isOwned = adopted !== undefined || (known !== undefined && running.has(spec))
    if (user && !isOwned) await Promise.all(writable.map((path) => chownTree(user, path)))
    if (user && !adopted && !known) await makeWorldReadable(spec.root ?? folder)

    const uses = (await runSpec.uses?.open()) ?? {}
    const certificates = await writeTrustedCertificates(state, uses, process.env[TRUST_VARIABLE])
    const names = Object.keys(spec.manifest.exec?.files ?? {})
    const existing = adopted?.files === undefined ? undefined : new ExecFiles(adopted.files, user)
    const created = existing ?? (names.length > 0 ? await ExecFiles.create(state, user) : undefined)
    const values: Required<Placeholders> = {
      ports,
      folder,
      data: layout.shown.data,
      volumes: layout.shown.volumes,
      instance: id.slice(id.indexOf('#') + 1),
      config: spec.config,
      secrets: spec.secrets,
      uses,
      files: Object.fromEntries(names.map((name) => [name, created?.pathOf(name) ?? ''])),
    }
    const ownFile = known ? known.ownFile : await ownFileIn(folder, spec)
    if (spec.generation !== undefined) foundAtStart.set(spec, { user, ownFile })

    const setting = new ProgramEnvironment(runSpec, values, {
      stateDirectory: state,
      user,
      files: created,
      layout,
      certificates,
      ownFile,
    })
    try {
      await setting.#write(values)
      if (command === undefined) await created?.write((await runSpec.uses?.serverFiles()) ?? {})
    } catch (error) {
      await setting.remove()
      throw error
    }
    if (command === undefined) running.set(spec, setting)
    return setting
  }

  /**
   * Returns the spawn options for the `exec` program.
   * @throws {RpcError} P2P_SERVICE_START_FAILED if the program is not installed; P2P_SERVICE_LOAD_FAILED if it is missing from the service's
   * directory
   */
  program(): ServicePart {
    const { exec } = this.#runSpec.spec.manifest
    if (!exec) throw new RpcError('P2P_SERVICE_LOAD_FAILED', 'manifest.json is missing "exec": { "command": … }')
    // Every user of the machine can read a process's arguments, but not its environment.
    const open = { ...this.#values, secrets: {} }
    const args = exec.args.map((arg, i) => expandPlaceholders(arg, open, `exec.args.${i}`))
    return this.#part(this.#find(exec.command, 'exec.command'), args, this.#variables())
  }

  /**
   * Returns the spawn options for a command other than the main program. The command also receives the configuration, secrets and data
   * directory as environment variables.
   * @throws the same errors as {@link program}
   */
  beside(command: string, args: readonly string[]): ServicePart {
    const { config, secrets, data } = this.#values
    const variables = { P2P_CONFIG: JSON.stringify(config), P2P_SECRETS: JSON.stringify(secrets), P2P_DATA: data }
    return this.#part(this.#find(command, 'command'), args, { ...variables, ...this.#variables() })
  }

  /** Expands `{uses:…}` and `{volume:…}` in the arguments of a release command. @throws {RpcError} P2P_SERVICE_LOAD_FAILED */
  releaseCommandArguments(args: readonly string[]): string[] {
    return args.map((arg) => expandUses(expandVolumes(arg, this.#values), this.#values.uses, 'release'))
  }

  /**
   * Rewrites the files of `exec.files`.
   * @throws {Error} if the manifest defines none
   */
  async update(settings: Settings): Promise<void> {
    if (!this.#files) throw new Error('the new settings cannot be written because the manifest has no exec.files')
    const values = { ...this.#values, ...settings }
    await this.#write(values)
    this.#values = values
  }

  /** Resets the scratch folders. Call it before starting a process. */
  async fillScratch(): Promise<void> {
    await this.#layout.fillScratch()
    await linkProgramFiles(this.#stateDirectory, this.#runSpec.spec, this.#layout)
  }

  get written(): ProgramLayout['written'] {
    return this.#layout.written
  }

  /** If a line of output is an error about a read-only path, returns advice. */
  folderAdvice(line: string): string | undefined {
    return this.#layout.overlay ? systemFolderAdvice(line) : readOnlyAdvice(line, this.#values.folder)
  }

  /** @see ProgramLayout.overlayProblem */
  get overlayProblem(): string | undefined {
    return this.#layout.overlayProblem
  }

  get filesDirectory(): string | undefined {
    return this.#files?.directory
  }

  async remove(): Promise<void> {
    const { spec } = this.#runSpec
    if (running.get(spec) === this) running.delete(spec)
    await Promise.all([this.#files?.remove(), this.#layout.remove()])
  }

  async #write(values: Placeholders): Promise<void> {
    const texts = Object.entries(this.#runSpec.spec.manifest.exec?.files ?? {}).map(
      ([name, text]) => [name, expandPlaceholders(text, values, `exec.files.${name}`)] as const,
    )
    await this.#files?.write(Object.fromEntries(texts))
  }

  #variables(): Record<string, string> {
    const { name, home } = this.#user ?? {}
    const ofUser: Record<string, string> =
      name === undefined || home === undefined ? {} : { USER: name, LOGNAME: name, HOME: home }
    const { home: own } = this.#layout.shown
    const ofHome = own === undefined ? {} : homeVariables(own, this.#user)
    const { pythonPath, spec } = this.#runSpec
    const ofBuild = (this.#root ?? pythonPath ?? spec.source) !== undefined && { PATH: this.#searchPath() }
    return {
      ...defaultVariables(spec),
      ...ofUser,
      ...ofHome,
      ...ofBuild,
      ...(pythonPath && { PYTHONPATH: pythonPath.join(delimiter) }),
      ...this.#webVariables(),
      ...(this.#certificates !== undefined && { [TRUST_VARIABLE]: this.#certificates }),
      ...serviceVariables(this.#runSpec.spec, this.#values),
    }
  }

  /** Returns the variables that most web frameworks read to choose their listen address. */
  #webVariables(): Record<string, string> {
    const { web } = this.#runSpec.spec.manifest
    const port = web && portOf(this.#values.ports, web.port)
    return port === undefined ? {} : { PORT: port, HOST: '127.0.0.1' }
  }

  get #root(): string | undefined {
    const { root } = this.#runSpec.spec
    return root && realpathSync(root)
  }

  #searchPath(): string {
    const root = this.#root
    const own = root === undefined ? (this.#runSpec.spec.source?.path ?? []) : builtPath(this.#values.folder, root)
    const ofPython = (this.#runSpec.pythonPath ?? []).map((path) => join(path, 'bin'))
    return [...own, ...ofPython, servicePath()].join(delimiter)
  }

  #find(command: string, where: string): string {
    const { folder } = this.#values
    const found = findCommand(command, folder, this.#searchPath())
    const isOwn = command.includes('/') && !isAbsolute(command)
    const problem = found !== undefined && isOwn ? startProblem(found) : undefined
    if (problem !== undefined) throw new RpcError('P2P_SERVICE_START_FAILED', `${where}: ${problem}`)
    if (found !== undefined) return found
    const advice = /\s/.test(command) ? 'put its arguments in exec.args' : packageManagerAdvice(command)
    const why =
      isOwn && existsSync(join(folder, command))
        ? notExecutable(command)
        : `program ${command} was not found on this machine or is not executable${advice ? `; ${advice}` : ''}`
    // A missing system program may be installed later, but the service's own directory never changes.
    throw new RpcError(isOwn ? 'P2P_SERVICE_LOAD_FAILED' : 'P2P_SERVICE_START_FAILED', `${where}: ${why}`)
  }

  #part(program: string, args: readonly string[], env: Record<string, string>): ServicePart {
    const { id, spec } = this.#runSpec
    const { limits, exec } = spec.manifest
    const { folder } = this.#values
    return {
      instance: id,
      command: [program, ...args],
      cwd: exec?.cwd === undefined ? folder : join(folder, exec.cwd),
      env,
      confinement: {
        ...accessOf(spec),
        folder,
        dataDirectory: dataDirectoryOf(this.#stateDirectory, spec.name),
        volumes: [...this.#layout.kept, ...this.#layout.scratch],
        binds: this.#layout.binds,
        overlay: this.#layout.overlay,
        temporary: isWatched(spec) ? this.#layout.written?.temporary : undefined,
        stateDirectory: this.#stateDirectory,
        executable: program,
        mainExecutable: exec && findCommand(exec.command, folder, this.#searchPath()),
        program: [this.#files?.directory, this.#certificates, this.#root, ...(this.#runSpec.pythonPath ?? [])].filter(
          (path) => path !== undefined,
        ),
        libraries: ownNodeFiles(),
        // A local service folder belongs to the node's operator, so it keeps the default access. The directory of a deployed service is
        // replaced by the next version, so it is made read-only, unless the program already stores files there.
        isFolderLocked: spec.generation === undefined ? undefined : !spec.source && this.ownFile === undefined,
        user: this.#user,
        networkEntry: spec.networkEntry,
      },
      limits: { memoryMb: limits?.memoryMb, cpus: limits?.cpus, processes: limits?.processes ?? PROCESSES_MAX },
    }
  }
}

/** Development servers write beside their code, and use toolchains and caches anywhere in the user's home. */
function accessOf({ source, permissions, granted }: RunSpec['spec']): Pick<Confinement, 'permissions' | 'granted'> {
  if (!source) return { permissions, granted }
  return { permissions: { ...permissions, read: [], write: ['/'] }, granted: { read: [], write: ['/'] } }
}

function notExecutable(command: string): string {
  return process.platform === 'win32'
    ? `${command} cannot run on Windows, which starts only .exe, .com, .cmd and .bat files. Use its interpreter as the command, or deploy to other nodes`
    : `${command} is not executable. Run chmod +x ${command} and deploy again`
}

/** Finds a file that was created after the bundle was unpacked. Such a file is writable, whereas bundle files are read-only. Ignores caches and scratch folders. */
async function ownFileIn(folder: string, spec: RunSpec['spec']): Promise<string | undefined> {
  if (spec.generation === undefined || spec.isIsolated || spec.root !== undefined || spec.source) return undefined
  if (process.platform === 'win32') return undefined

  const scratch = scratchOf(spec.manifest)
  const ignored = ['*cache*', ...scratch.map((path) => `${folder}/${path}/*`)].flatMap((path) => ['!', '-path', path])
  const tests = ['-type', 'f', '-perm', '-200', ...ignored, '-print', '-quit']
  const { stdout } = await runChild('find', [folder, ...tests]).catch(() => ({ stdout: '' }))
  return stdout.trim() || undefined
}

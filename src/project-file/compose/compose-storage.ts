import { isUtf8 } from 'node:buffer'
import { hash } from 'node:crypto'
import { closeSync, constants, existsSync, openSync, readdirSync, readFileSync, readSync, statSync } from 'node:fs'
import { isAbsolute, join, posix, relative, sep } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { databaseFormatOf, HEAD_BYTES } from '../../base/services/database-files.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { exclusionOf } from '../../bundles/index.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import type { ContainerProgram } from '../../service/index.ts'
import { lendsVolumes, type ComposeMount, mountsOf } from './compose-mounts.ts'
import type { ComposeProject, ComposeService } from './compose-file.ts'
import { splitMounts } from './compose-options.ts'

/** Files that mark the directory of a database. A duplicate in a bundle would lack its owners and its empty directories. */
const DATABASE_FILES = new Set(['PG_VERSION', 'ibdata1', 'WiredTiger'])
const DATABASE_NAME = /\.(db3?|sqlite3?|bolt(db)?|duckdb)$/i
/** A name with an extension, other than that of a directory such as `conf.d`. */
const FILE_NAME = /\.(?!d$)\w+$/
/** Paths that always contain a directory for in-memory secrets, so no node mounts them. */
const EXPOSES_SECRETS = /^\/(dev(\/shm)?|(var\/)?run)?\/?$/
/** Paths that contain a node's state, unless it is configured otherwise. */
const EXPOSES_STATE = /^\/var(\/lib)?\/?$/
const SECRET_TARGET = /^(?:\/run\/secrets\/)?([A-Za-z_][\w.-]{0,57})$/

type VolumeOptions = NonNullable<ContainerProgram['volumeOptions']>

export interface ProjectContext {
  project: ComposeProject
  /** The keys that renamed services had, which still decide their names in the cluster. */
  oldKeys?: ReadonlyMap<string, string>
  /** The directory of the Compose file. */
  folder: string
  environment: Readonly<Record<string, string | undefined>>
  /** Records a reason why the file cannot be deployed. */
  refuse: (place: string, problem: string) => void
  /** Records a difference from Compose that the user should know about. */
  note: (sentence: string) => void
  /** The Compose service that uses each published port. */
  owners: Map<string, string>
}

/** The volumes, mounted files and secrets of one Compose service. */
export class ComposeStorage {
  readonly volumes: Record<string, string> = {}
  readonly volumeOptions: VolumeOptions = {}
  /** The project's name for each of `volumes` that other services may mount too. */
  readonly projectVolumes: Record<string, string> = {}
  readonly mounts: Record<string, string> = {}
  readonly writableMounts: string[] = []
  readonly tmpfs: Record<string, string>
  /** `container.files` */
  readonly files: Record<string, string> = {}
  readonly fileMounts: Record<string, string> = {}
  /** Secret values by their names in the manifest. */
  readonly secrets: Record<string, string> = {}
  /** Mounted files that the Compose file defines inline, by their paths in the bundle. */
  readonly texts: Record<string, string> = {}
  /** Paths on the node that need a grant. */
  readonly read: string[] = []
  readonly write: string[] = []
  /** The source of each volume, by the name of its folder. */
  readonly #sources = new Map<string, string>()
  readonly #context: ProjectContext
  readonly #service: string

  constructor(context: ProjectContext, name: string, service: ComposeService) {
    this.#context = context
    this.#service = name
    this.tmpfs = splitMounts(context.project, service).tmpfs
    for (const mount of mountsOf(context.project, name, (problem) => this.#refuse('volumes_from', problem)))
      this.#addMount(mount)
    for (const secret of service.secrets) this.#addSecret(secret)
    for (const config of service.configs) this.#addConfig(config)
    this.#keepMountPoints()
  }

  /** A bundle has no empty directories, and the engine cannot create a mount point in a read-only folder. The inner mount hides the file. */
  #keepMountPoints(): void {
    const targets = Object.keys({ ...this.volumes, ...this.mounts, ...this.tmpfs })
    for (const [outer, source] of Object.entries(this.mounts).filter(([, each]) => !isAbsolute(each))) {
      for (const inner of targets.filter((target) => target.startsWith(posix.join(outer, '/')))) {
        const path = posix.join(source, posix.relative(outer, inner))
        const onDisk = join(this.#context.folder, path)
        if (existsSync(onDisk) && !hasFiles(onDisk)) this.texts[`${path}/.keep`] = ''
      }
    }
  }

  #addMount(mount: ComposeMount): void {
    const { type, source, target, read_only: isReadOnly } = mount
    if (type === 'volume' || source === undefined) return this.#addVolume(mount)
    const path = this.#inFolder(source)
    if (path === undefined) {
      if (EXPOSES_SECRETS.test(source)) {
        const example = /^\/dev\/?$/.test(source)
          ? '. List a device under "devices"'
          : ', such as /proc, /sys or /run/dbus'
        return this.#refuse(
          'volumes',
          `${source} cannot be mounted, because it contains the secrets of the node's services; mount only the paths that the container needs${example}`,
        )
      }
      if (EXPOSES_STATE.test(source))
        this.#context.note(
          `Warning: ${this.#service} mounts ${source}. It will not start if that path contains the node's state, its secrets or the engine's socket. Mount narrower paths`,
        )
      this.mounts[target] = source
      this[isReadOnly ? 'read' : 'write'].push(source)
      return
    }
    const { project, note } = this.#context
    const written = Object.keys(project.services)
      .flatMap((name) => mountsOf(project, name))
      .flatMap((other) => (other.type === 'bind' && !other.read_only && other.source) || [])
    const outer = written.find((other) => other !== source && isWithin(source, other) && this.#inFolder(other))
    const facts = statSync(source, { throwIfNoEntry: false })
    const isFile = facts?.isDirectory() === false
    const isDeployed = isFile || !written.includes(source)
    const isEmpty = isDeployed && !hasFiles(source)
    // Compose would mount a new directory in the place of a missing file.
    if (!facts && (mount.bind?.create_host_path === false || (isDeployed && FILE_NAME.test(path))))
      return this.#refuse('volumes', `./${path} does not exist; create it, or remove the mount`)
    if (outer !== undefined) {
      const fix = isFile ? '' : `. To share it, also mount ./${path} wherever ./${this.#inFolder(outer)} is mounted`
      const sentence = `./${path} is separate from the volume ./${this.#inFolder(outer)}: a change in one is not seen in the other${fix}`
      if (isEmpty) return this.#refuse('volumes', sentence)
      note(sentence)
    }
    if (isFile && !isReadOnly) this.#addWritableFile(source, path, target)
    if (isEmpty) {
      note(`./${path} ${facts ? 'has no files' : 'does not exist'}, so an empty directory is mounted in its place`)
      this.tmpfs[target] = 'ro'
      return
    }
    if (isDeployed) {
      this.mounts[target] = path
      return
    }
    if (!facts) note(`./${path} does not exist, so ${target} in ${this.#service} is a volume on the node`)
    const isSeed = facts !== undefined && this.#isSeed(source, path)
    this.#keep(mount, path, `./${path}`, isSeed ? path : undefined)
  }

  /** Most such files are settings that merely lack ":ro". A database cannot be kept alone, because its journal lies beside it. */
  #addWritableFile(source: string, path: string, target: string): void {
    if (isDatabase(source)) {
      const name = posix.basename(target)
      return this.#refuse(
        'volumes',
        `./${path} is a database, but a mounted file is reset at every restart. Move it to ./${this.#service}-data/${name}, mount "./${this.#service}-data:/${this.#service}-data" instead, and make the app open /${this.#service}-data/${name}. If the app only reads it, write "./${path}:${target}:ro"`,
      )
    }

    this.writableMounts.push(target)
    this.#context.note(
      `./${path} is reset whenever ${this.#service} restarts, and a changed copy is set aside. To go on using the changes, mount a folder. To forbid them, add ":ro"`,
    )
  }

  #addVolume(mount: ComposeMount): void {
    const { project, note } = this.#context
    const { source, target, owner } = mount
    if (!source) return this.#keep(mount, target, lendsVolumes(project, owner) ? `${owner}:${target}` : undefined)
    const { name = source, external } = project.volumes?.[source] ?? {}
    if (external)
      note(
        `The external volume ${name} becomes a volume of this project, and is empty at first. To bring its files along, use p2p data import`,
      )
    // Compose reports a name even if the file has none, and derives it from the project's name.
    this.#keep(mount, source, name.endsWith(`_${source}`) ? source : name)
  }

  /** Whether a writable folder has files for a new volume. */
  #isSeed(source: string, path: string): boolean {
    const moveIn =
      'move the folder away, deploy, and load it with p2p data import (see "Moving an installation in" in the volumes guide)'
    try {
      const files = readdirSync(source, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
      if (files.length === 0) return false
      if (files.some(({ name }) => DATABASE_FILES.has(name)))
        this.#refuse('volumes', `./${path} holds a database, which must keep its owners and permissions; ${moveIn}`)
    } catch (error) {
      this.#refuse('volumes', `./${path} cannot be read (${messageOf(error)}); ${moveIn}`)
    }
    this.#context.note(
      `./${path} is writable, so it is a volume on the node. Its files are copied into that volume once, when the volume is created. To deploy them every time instead, add ":ro"`,
    )
    return true
  }

  /**
   * @param source determines the volume's folder. The rule must never change, or existing data would not be found
   * @param shared the project's name for the volume, unless it is private to the service
   */
  #keep({ target, read_only: isReadOnly, volume }: ComposeMount, source: string, shared?: string, seed?: string): void {
    const same = [...this.#sources].find(([, known]) => known === (shared ?? source))?.[0]
    const folder = same ?? volumeName(source, [...this.#sources.keys()])
    this.#sources.set(folder, shared ?? source)
    this.volumes[target] = folder
    if (shared !== undefined) this.projectVolumes[folder] = shared
    const options = {
      ...(isReadOnly && { readOnly: true }),
      ...(volume?.subpath && { subpath: volume.subpath }),
      ...(volume?.nocopy && { noCopy: true }),
      ...(seed !== undefined && { seed }),
    }
    if (Object.keys(options).length > 0) this.volumeOptions[target] = options
  }

  #addSecret({ source, target = source }: ComposeService['secrets'][number]): void {
    const isElsewhere = target.startsWith('/') && !target.startsWith('/run/secrets/')
    const name = isElsewhere ? `mounted-${hash('sha256', target).slice(0, 8)}` : SECRET_TARGET.exec(target)?.[1]
    if (name === undefined) {
      const fix = 'use a file name that starts with a letter, or an absolute path outside /run/secrets/'
      return this.#refuse('secrets', `the target ${target} is not supported; ${fix}`)
    }
    if (isElsewhere) this.fileMounts[target] = name
    const value = this.#contentOf('secrets', source)
    // The cluster cannot store an empty secret.
    this.files[name] = value === '' ? '' : `{secret:file-${name}}`
    if (value !== '') this.secrets[`file-${name}`] = value
  }

  #addConfig({ source, target = source }: ComposeService['configs'][number]): void {
    const { file } = this.#context.project.configs[source] ?? {}
    const inFolder = file === undefined ? undefined : this.#inFolder(file)
    const path = inFolder ?? `compose-configs/${source}`
    if (inFolder === undefined) this.texts[path] = this.#contentOf('configs', source)
    this.mounts[posix.resolve('/', target)] = path
  }

  #contentOf(section: 'secrets' | 'configs', name: string): string {
    const { project, environment } = this.#context
    const { file, environment: variable = '', content } = project[section][name] ?? {}
    try {
      const bytes = file === undefined ? undefined : readFileSync(file)
      if (bytes && !isUtf8(bytes)) throw new Error(`${file} is not text; encode it, for example with base64`)
      const text = bytes?.toString() ?? content ?? environment[variable]
      if (text === undefined) throw new Error(`the variable ${variable} is not set; export it`)
      return text
    } catch (error) {
      this.#refuse(section, `${name}: ${messageOf(error)}`)
      return ''
    }
  }

  /** Returns the path relative to the Compose file, or undefined if it is outside that directory. */
  #inFolder(absolute: string): string | undefined {
    const parts = relative(this.#context.folder, absolute).split(sep)
    return parts[0] === '..' || isAbsolute(parts.join(sep)) ? undefined : parts.join('/') || '.'
  }

  #refuse(key: string, problem: string): void {
    this.#context.refuse(`services.${this.#service}.${key}`, problem)
  }
}

/** Whether a file is a database, or was created empty for one. An unreadable one is reported when it is packed. */
function isDatabase(path: string): boolean {
  const buffer = Buffer.alloc(HEAD_BYTES)
  let descriptor: number | undefined
  try {
    descriptor = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK)
    const head = buffer.toString('latin1', 0, readSync(descriptor, buffer))
    return head === '' ? DATABASE_NAME.test(path) : databaseFormatOf(path, head) !== undefined
  } catch {
    return false
  } finally {
    if (descriptor !== undefined) closeSync(descriptor)
  }
}

/** Whether a path is a file, or a directory with any file other than tool files such as `.gitkeep`. An unreadable one is reported when it is packed. */
function hasFiles(path: string): boolean {
  try {
    return readdirSync(path).some((name) => exclusionOf(name, 'whole') !== 'silent' && hasFiles(join(path, name)))
  } catch (error) {
    return systemCode(error) !== 'ENOENT'
  }
}

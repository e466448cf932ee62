import { isUtf8 } from 'node:buffer'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { isAbsolute, posix, relative, sep } from 'node:path'
import { messageOf } from '../../../base/errors.ts'
import { volumeName } from '../../../deploy/index.ts'
import type { ComposeProject, ComposeService } from './compose-file.ts'

const ENGINE_SOCKET = /(^|\/)(docker|podman|containerd)[^/]*\.sock$/
const SECRET_TARGET = /^(?:\/run\/secrets\/)?([A-Za-z_][\w.-]{0,57})$/

export interface ProjectContext {
  project: ComposeProject
  /** The directory of the Compose file. */
  folder: string
  environment: Readonly<Record<string, string | undefined>>
  /** Records a reason why the file cannot be deployed. */
  refuse: (place: string, problem: string) => void
  /** Records a difference from Compose that the user should know about. */
  note: (sentence: string) => void
  /** The Compose service that uses each volume or published port. */
  owners: Map<string, string>
}

/** The volumes, mounted files and secrets of one Compose service. */
export class ComposeStorage {
  readonly volumes: Record<string, string> = {}
  readonly mounts: Record<string, string> = {}
  /** `container.files` */
  readonly files: Record<string, string> = {}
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
    for (const volume of service.volumes) this.#addVolume(volume)
    for (const secret of service.secrets) this.#addSecret(secret)
    for (const config of service.configs) this.#addConfig(config)
  }

  #addVolume({ type, source, target, read_only: isReadOnly }: ComposeService['volumes'][number]): void {
    if (type === 'volume' || source === undefined) {
      if (isReadOnly) this.#refuse('volumes', `${target} is a read-only volume, which would stay empty; remove ":ro"`)
      return this.#keep(target, source ?? target, source && `volume ${source}`)
    }
    if (ENGINE_SOCKET.test(source)) {
      return this.#refuse(
        'volumes',
        `${source} is the engine's socket, which would give the container root access to the node; remove it`,
      )
    }
    const path = this.#inFolder(source)
    if (path === undefined) {
      this.mounts[target] = source
      this[isReadOnly ? 'read' : 'write'].push(source)
      return
    }
    const facts = statSync(source, { throwIfNoEntry: false })
    const isFile = facts?.isDirectory() === false
    if (isFile && !isReadOnly) this.#context.note(`./${path} is mounted read-only in ${this.#service}`)
    if (!facts && !isReadOnly)
      this.#context.note(`./${path} does not exist, so ${target} in ${this.#service} is a volume on the node`)
    if (isReadOnly || isFile) this.mounts[target] = path
    else if (!facts || readdirSync(source).length === 0) this.#keep(target, path, `folder ./${path}`)
    else
      this.#refuse(
        'volumes',
        `./${path} contains files and is writable; add ":ro" to deploy the files, or use a named volume for data`,
      )
  }

  /** @param shared describes the volume if other services can refer to it */
  #keep(target: string, source: string, shared: string | undefined): void {
    const { owners } = this.#context
    const owner = (shared && owners.get(shared)) ?? this.#service
    if (shared) owners.set(shared, owner)
    if (owner !== this.#service)
      this.#refuse(
        'volumes',
        `${shared} is also used by ${owner}, but services cannot share a volume; give each its own`,
      )
    const same = [...this.#sources].find(([, known]) => known === (shared ?? source))?.[0]
    const folder = same ?? volumeName(source, [...this.#sources.keys()])
    this.#sources.set(folder, shared ?? source)
    this.volumes[target] = folder
  }

  #addSecret({ source, target = source }: ComposeService['secrets'][number]): void {
    const name = SECRET_TARGET.exec(target)?.[1]
    if (name === undefined)
      return this.#refuse('secrets', `the target ${target} is not supported; use a plain file name in /run/secrets/`)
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

/* What the Dockerfiles of all languages share. They use nothing that Docker's classic builder lacks, apart from secrets. */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { shellWord } from '../../base/text/shell-words.ts'
import { unbuildableError } from '../../bundles/archive/bundle-error.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { caFiles, caWarnings, filesOfVariables, trustCommands, withCa } from '../tool/download-settings.ts'
import type { CommandSettings } from '../tool/toolchain.ts'
import { packageCommands } from '../tool/package-commands.ts'
import { type BuildSourceFiles, installationFiles } from '../tool/source-files.ts'
import { frameworkOf } from '../detect/frameworks.ts'
import { has, statsOf, text } from '../detect/project.ts'
import type { Runtime } from '../detect/runtime-pins.ts'
import { ALL_ARGUMENTS, WANTS_VARIABLES } from '../dockerfile/syntax.ts'
import { type ReservedFile } from '../packing/reserved-files.ts'
import { imageVersion, lacksPackageSources } from './image-versions.ts'
import { isCopyable, runLine } from './instructions.ts'

const APP_FOLDER = '/app'
export const APP_HOME = '/home/app'
/** The package managers' downloads, which stay out of the image. What a build puts in ~/.cache, such as a browser, belongs to the app. */
export const PACKAGE_CACHE = '/var/cache/app'
export const APP_PORT = 8_080
/** It stays the same in every release, because it owns the files in volumes. */
const APP_UID = 10_001
/** Each of their folders takes a layer, of which an image can have about 125. */
const EARLY_FILES_MAX = 24

/** Debian 13 has moved names that browsers still send to a package of their own. A node without package sources must still build. */
const TIME_ZONES = [
  'test -e /usr/share/zoneinfo/Asia/Calcutta',
  '{ timeout 60 apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y tzdata-legacy && rm -rf /var/lib/apt/lists/*; } >/dev/null 2>&1',
  "echo 'Warning: tzdata-legacy is unavailable, so older time zone names such as Asia/Calcutta are unknown'",
].join(' || ')

const CA_FOLDER = '/etc/build-ca'
/** The only variables of the steps that install system packages, so that the app's others do not repeat them. */
const FOR_SYSTEM = /^APT_MIRROR$|^(https?|no|all)_proxy$/i
/** The sources are restored afterwards, because the mirror's address may contain a password. */
const USE_APT_MIRROR = [
  'cp -a /etc/apt /tmp/apt',
  "trap 'cp -a /tmp/apt /etc && rm -r /tmp/apt' EXIT",
  'find /etc/apt/sources.list* -type f -exec sed -Ei "s#https?://[a-z]+[.](debian[.]org|ubuntu[.]com)#${APT_MIRROR%/}#" {} +',
].join(' && ')

/** Copies the app from the stage `build`. */
export const FROM_BUILD = [
  `COPY --from=build --chown=app:app ${APP_HOME}/.cache ${APP_HOME}/.cache`,
  `COPY --from=build --chown=app:app ${APP_FOLDER} ${APP_FOLDER}`,
]

/** What `p2p.yaml` says about a build. */
export interface TemplateSettings extends CommandSettings {
  packages?: readonly string[] | undefined
  variables: readonly string[]
  secrets: readonly string[]
  /** Whether the node adds an ARG for each variable. A Dockerfile that is written for the user declares them itself. */
  nodeDeclaresArguments?: boolean
  /** The paths of volumes, absolute or from the service's folder. A new volume gets their owner. */
  volumes: readonly string[]
  /** What a web server in the image must not serve. */
  reserved?: readonly ReservedFile[] | undefined
}

interface Steps {
  /** The commands for JavaScript packages in other folders, which precede `build`. */
  frontends?: readonly BuildCommand[]
  /** Installs package managers. The user's own commands get them too. */
  tools?: string[]
  /** The paths in the source that `install` reads, so that other changes do not repeat it. By default, all. */
  inputs?: string[] | false | undefined
  install: string[]
  /** The rest of the installation, which needs the whole source. */
  project?: string[]
  build: string[]
  /** Set if a later stage runs the app, and so has its volumes. */
  isBuildStage?: boolean
}

/** @returns the lines of a Dockerfile, up to its CMD */
export type Template = (app: TemplateApp) => string[]

/** Writes the instructions for one app. Text from its repository only ever becomes part of a shell command or of a JSON string. */
export class TemplateApp {
  readonly source: BuildSourceFiles
  readonly folder: string
  /** The service's folder in the image. It is below APP_FOLDER if the build needs its siblings. */
  readonly directory: string
  readonly settings: TemplateSettings
  /** The guesses, as sentences without final full stops. */
  readonly notes: string[] = []
  readonly #caFiles: string[]
  #isOutdated = false

  constructor(source: BuildSourceFiles, settings: TemplateSettings) {
    this.source = source
    this.folder = join(source.root, source.folder)
    this.directory = posix.join(APP_FOLDER, source.folder)
    this.settings = settings
    this.#caFiles = caFiles(source, settings)
    this.notes.push(...caWarnings(source, settings))

    const unusable = [source.folder, ...this.#caFiles].find((path) => !isCopyable(`./${path}`))
    if (unusable !== undefined)
      throw unbuildableError(unusable, 'cannot be a path in an image. Rename it, using letters, digits, "_" and "-"')
  }

  has(path: string): boolean {
    return has(this.folder, path)
  }

  /** Returns the version in the tag of a runtime's image. @throws {DeployError} */
  version(runtime: Runtime): string {
    const { version, note } = imageVersion(this.folder, runtime)
    this.notes.push(note)
    this.#isOutdated ||= lacksPackageSources(runtime, version)
    return version
  }

  /** Gives a stage the build's mirror and CA. It directly follows FROM. */
  downloadSettings(isJava: boolean): string[] {
    const names = this.#arguments.filter((name) => FOR_SYSTEM.test(name))
    const declared = names.length > 0 ? [`ARG ${names.join(' ')}`] : []
    if (this.#caFiles.length === 0) return declared

    const targetOf = (path: string): string => `${CA_FOLDER}/source/${path}`
    return [
      ...declared,
      'USER root',
      ...this.#caFiles.map((path) => `COPY ./${path} ${targetOf(path)}`),
      ...trustCommands(this.#caFiles.map(targetOf), CA_FOLDER, isJava).map((line) => runLine(line)),
    ]
  }

  /** Runs a command that downloads a part of the system. It goes before {@link user}. */
  download(line: string): string {
    const { variables, secrets } = this.settings
    const hasMirror = [...variables, ...secrets].includes('APT_MIRROR')
    const needed = secrets.filter((name) => FOR_SYSTEM.test(name))
    return this.#runWith(hasMirror ? `${USE_APT_MIRROR}; ${line}` : line, needed, [])
  }

  timeZones(): string {
    return this.download(TIME_ZONES)
  }

  /** Installs these Debian packages and the user's. */
  packages(needed: readonly string[] = []): string[] {
    const all = [...new Set([...needed, ...(this.settings.packages ?? [])])].sort().join(' ')
    if (all !== '' && this.#isOutdated)
      this.notes.push(
        `Warning: installing ${all} will probably fail, because this version's image has a Debian that is no longer maintained. Pin a newer version`,
      )
    const install = `DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${all}`
    return all === '' ? [] : [this.download(`apt-get update && ${install} && rm -rf /var/lib/apt/lists/*`)]
  }

  /** Creates the app's user with its folders, and continues as that user. */
  user(...folders: string[]): string[] {
    const { scratch = [] } = frameworkOf(this.folder) ?? {}
    const written = [...scratch, ...(this.source.folder === '' ? [] : ['.'])]
    const own = [...folders, ...written.map((path) => posix.resolve(this.directory, path)), PACKAGE_CACHE]
    const outside = own.filter((path) => !path.startsWith(`${APP_FOLDER}/`))
    const words = (paths: string[]): string => [APP_FOLDER, ...paths].map(shellWord).join(' ')
    return [
      `RUN useradd --uid ${APP_UID} --create-home app`,
      runLine(`mkdir -p ${words(own)} ${APP_HOME}/.cache && chown -R app:app ${words(outside)} ${APP_HOME}`),
      'USER app',
      `WORKDIR ${this.directory}`,
    ]
  }

  /** Creates the volumes' folders. It comes late, so that services with other volumes share the earlier steps. */
  volumes(): string[] {
    const paths = this.settings.volumes.map((path) => posix.resolve(this.directory, path))
    const isOwn = (path: string): boolean => [APP_FOLDER, APP_HOME].some((top) => isAtOrBelow(path, top))
    const inside = paths.filter(isOwn).map(shellWord).join(' ')
    const outside = paths
      .filter((path) => !isOwn(path))
      .map(shellWord)
      .join(' ')

    const lines = inside === '' ? [] : [runLine(`mkdir -p ${inside}`)]
    if (outside !== '')
      lines.push('USER root', runLine(`mkdir -p ${outside} && chown -R app:app ${outside}`), 'USER app')
    return lines
  }

  /** Adds Node.js, which builds assets. It goes before {@link user}. */
  node(isNeeded = this.has('package.json')): string[] {
    if (!isNeeded) return []
    const version = this.version('node')
    if (
      Number.parseInt(version, 10) > 16 &&
      /"(@rails\/webpacker|laravel-mix)": *"\D*[1-5]\./.test(text(this.folder, 'package.json'))
    )
      this.notes.push('Warning: webpack 4 fails on Node.js 17 or later. Write 16 in .node-version')
    return [
      `COPY --from=node:${version}-slim /usr/local /opt/node`,
      `ENV PATH=$PATH:${APP_HOME}/.local/bin:/opt/node/bin npm_config_cache=${PACKAGE_CACHE}/npm YARN_CACHE_FOLDER=${PACKAGE_CACHE}/yarn`,
    ]
  }

  /** Copies the source, installs and builds. */
  steps(steps: Steps): string[] {
    const { install, command, nodeDeclaresArguments } = this.settings
    const assets = packageCommands(this.source)
    if (install === undefined) this.notes.push(...(assets?.notes ?? []))

    const declared = nodeDeclaresArguments
      ? ['ARG CI=true', ALL_ARGUMENTS]
      : [['ARG CI=true', ...this.#arguments].join(' ')]
    const { early, late } = this.#installation(steps)
    const frontends = command === undefined ? (steps.frontends ?? []) : []
    const ofAssets = install === undefined ? (assets?.install ?? []) : []
    const cached = this.#cachedPackages(steps.isBuildStage ? [...ofAssets, ...frontends] : [])
    const remaining = (all: readonly BuildCommand[]): string[] =>
      this.linesOf(all.filter((each) => !cached.commands.includes(each)))
    const run = (own: string | false | undefined, detected: string[]): string[] =>
      this.#run(own === undefined ? detected : own === false ? [] : [own])
    return [
      '',
      WANTS_VARIABLES,
      ...declared,
      ...early,
      ...cached.lines,
      `COPY --chown=app:app . ${this.source.folder === '' ? '.' : APP_FOLDER}`,
      ...this.#withUnixLines(/^(bin\/[^/]+|(\.\.\/)*(gradlew|mvnw))$/).map((line) => runLine(line)),
      ...late,
      ...run(install, [...(steps.project ?? []), ...remaining(ofAssets)]),
      ...(steps.isBuildStage ? [] : this.volumes()),
      ...run(command, [...this.linesOf(assets?.build), ...remaining(frontends), ...steps.build]),
    ]
  }

  /** Divides the installation into the steps that come before the whole source is copied, and those after. */
  #installation({ tools = [], inputs, install }: Steps): Record<'early' | 'late', string[]> {
    const ofTools = this.#run(tools)
    const ofPackages = this.settings.install === undefined ? this.#run(install) : []

    const settingsFiles = filesOfVariables(this.source, this.settings)
    if (!settingsFiles?.every(isCopyable)) return { early: [], late: [...ofTools, ...ofPackages] }

    const first = [...this.#copy(settingsFiles), ...ofTools]
    if (!inputs || !inputs.every(isCopyable) || ofPackages.length === 0) return { early: first, late: ofPackages }

    const others = inputs.filter((path) => !settingsFiles.includes(path))
    return { early: [...first, ...this.#copy(others), ...ofPackages], late: [] }
  }

  /** Installs JavaScript packages before the source is copied, if only their lock files and settings decide the result. */
  #cachedPackages(all: readonly BuildCommand[]): { commands: BuildCommand[]; lines: string[] } {
    const commands = all.filter(({ inputs }) => inputs !== undefined)
    const files = installationFiles(this.source)
    const canCopy = filesOfVariables(this.source, this.settings)?.every(isCopyable) && files.every(isCopyable)
    if (commands.length === 0 || !canCopy || files.length > EARLY_FILES_MAX) return { commands: [], lines: [] }

    return { commands, lines: [...this.#copy(files), ...this.#run(this.linesOf(commands))] }
  }

  /** Copies those of these files and folders that the source has, each to its own place. */
  #copy(wanted: readonly string[]): string[] {
    const { paths, folder } = this.source
    const existing = wanted.filter((top) => paths.some((path) => isAtOrBelow(path, top)))
    const byTarget = Map.groupBy(existing, (path) => (paths.includes(path) ? posix.dirname(path) : path))
    return Array.from(
      byTarget,
      ([target, own]) => `COPY --chown=app:app ${own.join(' ')} ${posix.relative(folder, target) || '.'}/`,
    )
  }

  /** A secret must not be an argument, which anyone with the image could read. */
  get #arguments(): string[] {
    const { variables, secrets } = this.settings
    return variables.filter((name) => name !== 'CI' && !secrets.includes(name))
  }

  /** Turns the commands of a program's build into lines that start in the service's folder. */
  linesOf(commands: readonly BuildCommand[] = []): string[] {
    return commands.map(({ line, folder }) =>
      folder === this.source.folder ? line : `cd ${shellWord(posix.join(APP_FOLDER, folder))} && ${line}`,
    )
  }

  /** Returns a command that repairs those of these scripts that a checkout on Windows has given its line endings. */
  #withUnixLines(pattern: RegExp): string[] {
    const scripts = this.source.paths
      .map((path) => posix.relative(this.source.folder, path))
      .filter(
        (path) =>
          pattern.test(path) &&
          statsOf(this.folder, path)?.isFile() &&
          /^#!.*\r/.test(readFileSync(join(this.folder, path), 'latin1')),
      )
    const words = scripts.map(shellWord).join(' ')
    return words === '' ? [] : [`sed -i 's/\\r$//' ${words} && chmod +x ${words}`]
  }

  #run(lines: readonly string[]): string[] {
    return lines.map((line) => this.#runWith(line, this.settings.secrets, [`cache,target=${PACKAGE_CACHE}`]))
  }

  #runWith(line: string, secrets: readonly string[], caches: readonly string[]): string {
    const mounts = [...caches, ...secrets.map((name) => `secret,id=${name}`)]
    const exports = secrets.map((name) => `export ${name}="$(cat /run/secrets/${name})"; `).join('')
    const trusting = this.#caFiles.length > 0 ? withCa(line, CA_FOLDER) : line
    return runLine(exports + trusting, mounts.map((mount) => `--mount=type=${mount},uid=${APP_UID} \\\n    `).join(''))
  }
}

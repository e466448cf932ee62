/* What the Dockerfiles of all languages share. They use nothing that Docker's classic builder lacks, apart from secrets. */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { shellWord } from '../../base/text/shell-words.ts'
import { unbuildableError } from '../../bundles/archive/bundle-error.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { packageCommands } from '../tool/package-commands.ts'
import type { BuildSourceFiles } from '../tool/source-files.ts'
import { frameworkOf } from '../detect/frameworks.ts'
import { has, statsOf, text } from '../detect/project.ts'
import type { Runtime } from '../detect/runtime-pins.ts'
import { ALL_ARGUMENTS, WANTS_VARIABLES } from '../dockerfile/syntax.ts'
import type { ReservedFile } from '../packing/reserved-files.ts'
import { imageVersion, lacksPackageSources } from './image-versions.ts'

export const APP_FOLDER = '/app'
export const APP_HOME = '/home/app'
/** The package managers' downloads, which stay out of the image. What a build puts in ~/.cache, such as a browser, belongs to the app. */
export const PACKAGE_CACHE = '/var/cache/app'
export const APP_PORT = 8_080
/** It stays the same in every release, because it owns the files in volumes. */
const APP_UID = 10_001

/** Debian 13 has moved names that browsers still send to a package of their own. A node without package sources must still build. */
export const TIME_ZONES = [
  'RUN test -e /usr/share/zoneinfo/Asia/Calcutta',
  '|| { timeout 60 apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y tzdata-legacy && rm -rf /var/lib/apt/lists/*; } >/dev/null 2>&1',
  "|| echo 'Warning: tzdata-legacy is unavailable, so older time zone names such as Asia/Calcutta are unknown'",
].join(' \\\n    ')

/** Copies the app from the stage `build`. */
export const FROM_BUILD = [
  `COPY --from=build --chown=app:app ${APP_HOME}/.cache ${APP_HOME}/.cache`,
  `COPY --from=build --chown=app:app ${APP_FOLDER} ${APP_FOLDER}`,
]

/** What `p2p.yaml` says about a build. */
export interface TemplateSettings {
  /** Shell commands that replace the detected ones; false for none. */
  install?: string | false | undefined
  command?: string | false | undefined
  packages?: readonly string[] | undefined
  /** The names of the build's variables and secrets. */
  variables: readonly string[]
  secrets: readonly string[]
  /** Whether the node adds an ARG for each variable. */
  nodeDeclaresArguments?: boolean
  /** The paths of volumes, absolute or from the service's folder. A new volume gets their owner. */
  volumes: readonly string[]
  /** The shell command that starts the service, if the file has one. */
  start?: string | undefined
  /** What a web server in the image must not serve. */
  reserved?: readonly ReservedFile[] | undefined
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
  #isOutdated = false

  constructor(source: BuildSourceFiles, settings: TemplateSettings) {
    this.source = source
    this.folder = join(source.root, source.folder)
    this.directory = posix.join(APP_FOLDER, source.folder)
    this.settings = settings
    if (!/^[\p{L}\p{N}_./@+-]*$/u.test(source.folder))
      throw unbuildableError(
        source.folder,
        'cannot be a folder in an image. Rename it, using letters, digits, "_" and "-"',
      )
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

  /** Installs these Debian packages and the user's. */
  packages(needed: readonly string[] = []): string[] {
    const all = [...new Set([...needed, ...(this.settings.packages ?? [])])].sort().join(' ')
    if (all !== '' && this.#isOutdated)
      this.notes.push(
        `Warning: installing ${all} will probably fail, because this version's image has a Debian that is no longer maintained. Pin a newer version`,
      )
    const install = `DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${all}`
    return all === '' ? [] : [`RUN apt-get update && ${install} && rm -rf /var/lib/apt/lists/*`]
  }

  /** Creates the app's user with its folders, and continues as that user. */
  user(...folders: string[]): string[] {
    const { scratch = [] } = frameworkOf(this.folder) ?? {}
    const written = [...scratch, ...this.settings.volumes, ...(this.source.folder === '' ? [] : ['.'])]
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

  /**
   * Copies the source, installs and builds.
   * @param steps.inputs the files that `install` needs, so that other changes do not repeat it. By default, all
   */
  steps(steps: { inputs?: string[] | false; install: string[]; build: string[] }): string[] {
    const { install, command, variables, nodeDeclaresArguments } = this.settings
    const assets = packageCommands(this.source)
    const run = (own: string | false | undefined, detected: string[]): string[] =>
      (own === undefined ? detected : own === false ? [] : [own]).map((line) => this.#run(line))
    const inputs = (install === undefined && this.source.folder === '' && steps.inputs) || []
    const early = inputs.filter((file) => this.source.paths.includes(file))
    if (install === undefined) this.notes.push(...(assets?.notes ?? []))
    const rest = [...(early.length > 0 ? [] : steps.install), ...this.linesOf(assets?.install)]
    return [
      '',
      WANTS_VARIABLES,
      ...(nodeDeclaresArguments
        ? ['ARG CI=true', ALL_ARGUMENTS]
        : [['ARG CI=true', ...variables.filter((name) => name !== 'CI')].join(' ')]),
      ...(early.length > 0 ? [`COPY --chown=app:app ${early.join(' ')} ./`, ...run(undefined, steps.install)] : []),
      `COPY --chown=app:app . ${this.source.folder === '' ? '.' : APP_FOLDER}`,
      ...this.#withUnixLines(/^(bin\/[^/]+|(\.\.\/)*(gradlew|mvnw))$/).map((line) => runLine(line)),
      ...run(install, rest),
      ...run(command, [...this.linesOf(assets?.build), ...steps.build]),
    ]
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

  #run(line: string): string {
    const { secrets } = this.settings
    const mounts = [`cache,target=${PACKAGE_CACHE}`, ...secrets.map((name) => `secret,id=${name}`)]
    const exports = secrets.map((name) => `export ${name}="$(cat /run/secrets/${name})"; `).join('')
    return runLine(exports + line, mounts.map((mount) => `--mount=type=${mount},uid=${APP_UID} \\\n    `).join(''))
  }
}

/** A command that a Dockerfile's parser might read differently from a shell is written as JSON. */
function runLine(line: string, options = ''): string {
  const isPlain = /^[\w./][ -~]*$/.test(line) && !/<<|\\\s*$/.test(line)
  return `RUN ${options}${isPlain ? line : JSON.stringify(['/bin/sh', '-c', line])}`
}

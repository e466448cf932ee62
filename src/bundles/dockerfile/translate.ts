import { cutText } from '../../base/cut-text.ts'
import { DeployError } from '../../base/errors.ts'
import type { ImageConfig } from '../image/bundle-image.ts'
import { type DeclaredSettings, StageSettings } from './stage-settings.ts'
import { directivesOf, expand, type Instruction, instructionsOf, jsonList, wordsOf } from './syntax.ts'

export interface Dockerfile {
  /** The file's name, for messages. */
  name: string
  text: string
  target?: string | undefined
  platform: string
}

export interface TranslateOptions {
  args: Readonly<Record<string, string>>
  /** Provides an image that the Dockerfile names. @returns its name in the engine, and its configuration */
  baseOf(name: string): Promise<{ tag: string; config: ImageConfig }>
  /** The key of a label that begins each stage. It keeps the engine's cached steps apart from those with another key. */
  label?: string
}

export interface Translation {
  text: string
  /** The image's ports, volumes and health check. */
  declared: DeclaredSettings
  notes: string[]
}

interface Stage {
  from: Instruction
  name: string | undefined
  steps: Instruction[]
}

/** Instructions that only change the image's settings. */
const SETTINGS = 'ARG CMD ENTRYPOINT ENV EXPOSE LABEL MAINTAINER SHELL STOPSIGNAL USER VOLUME WORKDIR'.split(' ')
const STANDARD_SYNTAX = /^(docker\.io\/)?docker\/dockerfile([:@]|$)/
const ELSEWHERE = 'or build the image on a machine with Docker or Podman'

/**
 * Rewrites a Dockerfile for the classic builder of a node's engine, which also holds other projects' images and can reach the node's own
 * network. The result is the security boundary of such a build: every line is written here, names only its own stages and base images, and
 * makes the engine fetch nothing. Stages that the target does not need are dropped. See docs/adr/0045-builds.md.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID with the line and the fix; the errors of `baseOf`
 */
export function translateDockerfile(dockerfile: Dockerfile, options: TranslateOptions): Promise<Translation> {
  return new Translator(dockerfile, options).translate()
}

/** Returns the build's arguments, with those that BuildKit defines by itself. */
export function withPlatformArguments(args: TranslateOptions['args'], platform: string): Record<string, string> {
  const [OS = '', ARCH = '', VARIANT = ''] = platform.split('/')
  const facts = Object.entries({ PLATFORM: platform, OS, ARCH, VARIANT })
  const pairs = ['BUILD', 'TARGET'].flatMap((side) => facts.map(([name, value]) => [side + name, value] as const))
  return { ...Object.fromEntries(pairs), ...args }
}

class Translator {
  readonly #file: Dockerfile
  readonly #options: TranslateOptions
  readonly #given: Map<string, string>
  readonly #globals = new StageSettings({})
  readonly #stages: Stage[] = []
  /** The stages that have been written, or undefined for one that is being translated. */
  readonly #written = new Map<Stage, StageSettings | undefined>()
  readonly #lines: string[] = []
  readonly #notes: string[] = []

  constructor(file: Dockerfile, options: TranslateOptions) {
    this.#file = file
    this.#options = options
    this.#given = new Map(Object.entries(withPlatformArguments(options.args, file.platform)))
  }

  async translate(): Promise<Translation> {
    const { text, target, platform } = this.#file
    const { syntax = 'docker/dockerfile', escape = '\\' } = Object.fromEntries(directivesOf(text))
    if (!STANDARD_SYNTAX.test(syntax)) throw this.#unsupported({ line: 1 }, `the syntax ${syntax}`, 'Remove the line')
    if (escape !== '\\') throw this.#unsupported({ line: 1 }, 'another escape character', 'Use "\\"')
    const predefined = instructionsOf(`ARG ${Object.keys(withPlatformArguments({}, platform)).join(' ')}`)
    for (const instruction of [...predefined, ...instructionsOf(text)]) {
      const stage = this.#stages.at(-1)
      if (instruction.keyword === 'FROM') {
        const name = /\sAS\s+(\S+)$/i.exec(instruction.text)?.[1]?.toLowerCase()
        this.#stages.push({ from: instruction, name, steps: [] })
      } else if (stage) stage.steps.push(instruction)
      else if (instruction.keyword === 'ARG') {
        this.#globals.apply(instruction, this.#given)
        this.#lines.push(this.#unchanged(instruction))
      } else throw this.#invalid(instruction, 'only ARG may come before FROM')
    }
    const last = target === undefined ? this.#stages.at(-1) : this.#named(target)
    if (!last)
      throw this.#invalid({}, target === undefined ? 'it has no FROM' : `it has no stage ${target}. Correct "target"`)
    const { declared } = await this.#stage(last)
    return { text: `${this.#lines.join('\n')}\n`, declared, notes: this.#notes }
  }

  #named(name: string, stages = this.#stages): Stage | undefined {
    return stages.findLast((stage) => stage.name === name.toLowerCase())
  }

  #tagOf(stage: Stage): string {
    return `p2p-stage-${this.#stages.indexOf(stage) + 1}`
  }

  /** Writes a stage, after those that it needs. */
  async #stage(stage: Stage): Promise<StageSettings> {
    const known = this.#written.get(stage)
    if (known) return known
    const { from, steps } = stage
    if (this.#written.has(stage)) throw this.#invalid(from, 'the stage depends on itself')
    this.#written.set(stage, undefined)
    const { variables } = this.#globals
    const { platform } = this.#file
    for (const [name, value] of from.flags) {
      if (name !== 'platform' || !`${expand(value, variables)}/`.startsWith(`${platform}/`))
        throw this.#unsupported(from, `FROM --${name}=${value} for ${platform}`, 'Remove the option')
    }
    const name = expand(wordsOf(from.text)[0] ?? '', variables)
    const earlier = this.#named(name, this.#stages.slice(0, this.#stages.indexOf(stage)))
    const base = !earlier && name === 'scratch' ? { tag: name, config: {} } : await this.#source(from, earlier ?? name)
    const settings = new StageSettings(base.config)
    const { label } = this.#options
    if (base.config.OnBuild?.length)
      throw this.#unsupported(from, `${name}, which has ONBUILD instructions`, 'Choose another base image')
    const lines = [`FROM ${base.tag} AS ${this.#tagOf(stage)}`, ...(label ? [`LABEL ${label}=`] : [])]
    for (const step of steps) {
      lines.push(...(await this.#step(step, settings)))
      settings.apply(step, this.#given, variables)
    }
    this.#lines.push(...lines)
    this.#written.set(stage, settings)
    return settings
  }

  async #source(at: Instruction, source: Stage | string): Promise<{ tag: string; config: Partial<ImageConfig> }> {
    if (typeof source !== 'string') return { tag: this.#tagOf(source), config: (await this.#stage(source)).config }
    if (!/^\w[\w.:/@-]*$/.test(source)) throw this.#invalid(at, `"${source}" is not the name of an image or a stage`)
    return this.#options.baseOf(source)
  }

  async #step(step: Instruction, settings: StageSettings): Promise<string[]> {
    const { keyword, flags, text } = step
    if (SETTINGS.includes(keyword)) return [this.#unchanged(step)]
    if (keyword === 'RUN') return this.#run(step, settings)
    if (keyword === 'COPY' || keyword === 'ADD') return [await this.#copy(step, settings)]
    if (keyword === 'ONBUILD') throw this.#unsupported(step, keyword, 'Remove it')
    if (keyword !== 'HEALTHCHECK') throw this.#invalid(step, `unknown instruction ${cutText(keyword, 40)}`)
    // Nodes run the check themselves, and earlier engines do not know this option.
    const options = flags.filter(([name]) => name !== 'start-interval').map((flag) => `--${flag.join('=')}`)
    return [this.#unchanged({ ...step, text: [...options, text].join(' ') })]
  }

  #unchanged({ keyword, text }: Instruction): string {
    return `${keyword} ${text}`
  }

  async #run(step: Instruction, settings: StageSettings): Promise<string[]> {
    const { flags, text, heredoc } = step
    const lines: string[] = []
    for (const [name, value] of flags) {
      if (name === 'mount') lines.push(...(await this.#mount(step, value, settings)))
      else if (!/^(network=default|security=sandbox)$/.test(`${name}=${value}`))
        throw this.#unsupported(step, `RUN --${name}=${value}`, 'Remove the option')
    }
    const isScript = heredoc.length > 0 && wordsOf(text).length === 1
    const script = (isScript ? heredoc.slice(0, -1) : [text, ...heredoc]).join('\n')
    if (isScript && script.startsWith('#!'))
      throw this.#unsupported(step, 'a here-document that starts with "#!"', 'Name the program, as in RUN bash <<EOF')
    // In the exec form, the engine cannot take any part of the command for an option.
    return [...lines, `RUN ${JSON.stringify(jsonList(text) ?? [...settings.shell, script])}`]
  }

  /** The classic builder has no mounts. */
  async #mount(step: Instruction, text: string, settings: StageSettings): Promise<string[]> {
    const fields = new Map(text.split(',').map((field) => field.split(/=(.*)/s, 2) as [string, string]))
    const type = fields.get('type') ?? 'bind'
    const target = fields.get('target') ?? fields.get('dst') ?? fields.get('destination')
    if (type !== 'bind' && type !== 'cache' && type !== 'tmpfs')
      throw this.#unsupported(step, `RUN --mount=type=${type}`, 'Remove the mount')
    if (!target) throw this.#invalid(step, 'the mount has no target')
    this.#notes.push(
      `${this.#placeOf(step)}: a node's build has no ${type} mounts, so ${target} stays in the stage's files`,
    )
    if (type !== 'bind') return []
    const from = fields.get('from')
    const paths = [fields.get('source') ?? fields.get('src') ?? '.', target]
    const flags: Instruction['flags'] = from === undefined ? [] : [['from', from]]
    return [await this.#copy({ ...step, keyword: 'COPY', flags, text: JSON.stringify(paths), heredoc: [] }, settings)]
  }

  async #copy(step: Instruction, { variables }: StageSettings): Promise<string> {
    const { keyword, flags, text, heredoc } = step
    if (heredoc.length > 0) throw this.#unsupported(step, `${keyword} with a here-document`, 'Copy a file')
    const options: string[] = []
    for (const [name, value] of flags) {
      if (name === 'from' && keyword === 'COPY') {
        const stage = /^\d+$/.test(value) ? this.#stages[Number(value)] : this.#named(value)
        options.push(`--from=${(await this.#source(step, stage ?? value)).tag}`)
      } else if (name === 'chown' && /^[\w.:${}-]+$/.test(value)) options.push(`--chown=${value}`)
      // `--link` only affects caching.
      else if (name !== 'link')
        throw this.#unsupported(step, `${keyword} --${name}`, name === 'chmod' ? 'Use RUN chmod' : 'Remove the option')
    }
    const paths = jsonList(text) ?? text.split(/\s+/)
    const target = paths.pop()
    if (paths.length === 0) throw this.#invalid(step, `${keyword} needs a source and a destination`)
    if (paths.some((path) => /^([a-z]+:\/\/|git@)/i.test(expand(path, variables))))
      throw this.#unsupported(step, `${keyword} with a URL`, 'Download it in a RUN instruction')
    // With this prefix, no value of a variable makes a URL, which the engine would fetch from the node's own network.
    return [keyword, ...options, JSON.stringify([...paths.map((path) => `./${path}`), target])].join(' ')
  }

  #placeOf({ line }: { line?: number }): string {
    return line === undefined ? this.#file.name : `${this.#file.name}:${line}`
  }

  #unsupported(at: { line: number }, what: string, fix: string): Error {
    return this.#invalid(at, `a node cannot build ${what}. ${fix}, ${ELSEWHERE}`)
  }

  #invalid(at: { line?: number }, text: string): Error {
    return new DeployError('P2P_BUNDLE_FOLDER_INVALID', `${this.#placeOf(at)}: ${text}`, { reason: 'dockerfile' })
  }
}

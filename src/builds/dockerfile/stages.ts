import { cutText } from '../../base/text/cut-text.ts'
import { DeployError } from '../../base/errors.ts'
import type { ImageConfig } from '../../bundles/image/bundle-image.ts'
import { type DeclaredSettings, StageSettings } from './stage-settings.ts'
import { directivesOf, expand, type Instruction, instructionsOf, type DockerfileVariables, wordsOf } from './syntax.ts'

export interface Dockerfile {
  /** The file's name, for messages. */
  name: string
  text: string
  target?: string | undefined
  platform: string
}

interface StageOptions {
  args: Readonly<Record<string, string>>
  /** Provides an image that the Dockerfile names. @returns its name in the builder, and its configuration */
  baseOf(name: string): Promise<{ tag: string; config: ImageConfig }>
}

/** An instruction, with the shell and the variables that apply to it. The `from` of its options is the tag of a stage or base image. */
export type DockerfileStep = Instruction & { shell: readonly string[]; variables: DockerfileVariables }

export interface Stage {
  from: Instruction
  tag: string
  base: { name: string; tag: string; hasTriggers: boolean }
  steps: DockerfileStep[]
}

export interface DockerfilePlan {
  file: Dockerfile
  /** The instructions before the first stage. */
  globals: Instruction[]
  /** Those that the target needs, each after those that it needs. */
  stages: Stage[]
  /** The image's ports, volumes and health check. */
  declared: DeclaredSettings
}

interface WrittenStage {
  from: Instruction
  name: string | undefined
  steps: Instruction[]
}

const KEYWORDS =
  'ADD ARG CMD COPY ENTRYPOINT ENV EXPOSE HEALTHCHECK LABEL MAINTAINER ONBUILD RUN SHELL STOPSIGNAL USER VOLUME WORKDIR'.split(
    ' ',
  )
const STANDARD_SYNTAX = /^(docker\.io\/)?docker\/dockerfile([:@]|$)/

/**
 * Finds the stages and images that a Dockerfile's target needs, and refuses what no node builds.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID with the line and the fix; the errors of `baseOf`
 */
export function planDockerfile(dockerfile: Dockerfile, options: StageOptions): Promise<DockerfilePlan> {
  return new Planner(dockerfile, options).plan()
}

/** Returns the build's arguments, with those that BuildKit defines by itself. */
export function withPlatformArguments(args: StageOptions['args'], platform: string): Record<string, string> {
  const [OS = '', ARCH = '', VARIANT = ''] = platform.split('/')
  const facts = Object.entries({ PLATFORM: platform, OS, ARCH, VARIANT })
  const pairs = ['BUILD', 'TARGET'].flatMap((side) => facts.map(([name, value]) => [side + name, value] as const))
  return { ...Object.fromEntries(pairs), ...args }
}

export function dockerfileError({ name }: Dockerfile, { line }: { line?: number }, text: string): Error {
  const place = line === undefined ? name : `${name}:${line}`
  return new DeployError('P2P_BUNDLE_FOLDER_INVALID', `${place}: ${text}`, { reason: 'dockerfile' })
}

class Planner {
  readonly #file: Dockerfile
  readonly #options: StageOptions
  readonly #given: Map<string, string>
  readonly #globals = new StageSettings({})
  readonly #written: WrittenStage[] = []
  /** Undefined for a stage that is being planned. */
  readonly #settings = new Map<WrittenStage, StageSettings | undefined>()
  readonly #stages: Stage[] = []

  constructor(file: Dockerfile, options: StageOptions) {
    this.#file = file
    this.#options = options
    this.#given = new Map(Object.entries(withPlatformArguments(options.args, file.platform)))
  }

  async plan(): Promise<DockerfilePlan> {
    const file = this.#file
    const { text, target, platform } = file
    const { syntax = 'docker/dockerfile', escape = '\\' } = Object.fromEntries(directivesOf(text))
    // Another syntax is a program that controls the builder.
    if (!STANDARD_SYNTAX.test(syntax)) throw this.#unsupported({ line: 1 }, `the syntax ${syntax}`, 'Remove the line')
    if (this.#given.has('BUILDKIT_SYNTAX')) throw this.#unsupported({}, 'with BUILDKIT_SYNTAX', 'Remove the argument')
    if (escape !== '\\') throw this.#unsupported({ line: 1 }, 'with another escape character', 'Use "\\"')
    const globals: Instruction[] = []
    for (const instruction of instructionsOf(text)) {
      const stage = this.#written.at(-1)
      if (instruction.keyword === 'FROM') {
        const name = /\sAS\s+(\S+)$/i.exec(instruction.text)?.[1]?.toLowerCase()
        this.#written.push({ from: instruction, name, steps: [] })
      } else if (stage) stage.steps.push(instruction)
      else if (instruction.keyword === 'ARG') globals.push(instruction)
      else throw dockerfileError(file, instruction, 'only ARG may come before FROM')
    }
    const predefined = instructionsOf(`ARG ${Object.keys(withPlatformArguments({}, platform)).join(' ')}`)
    for (const instruction of [...predefined, ...globals]) this.#globals.apply(instruction, this.#given)
    const last = target === undefined ? this.#written.at(-1) : this.#named(target)
    if (!last)
      throw dockerfileError(
        file,
        {},
        target === undefined ? 'it has no FROM' : `it has no stage ${target}. Correct "target"`,
      )
    const { declared } = await this.#stage(last)
    return { file, globals, stages: this.#stages, declared }
  }

  #named(name: string, stages = this.#written): WrittenStage | undefined {
    return stages.findLast((stage) => stage.name === name.toLowerCase())
  }

  #tagOf(stage: WrittenStage): string {
    return `p2p-stage-${this.#written.indexOf(stage) + 1}`
  }

  async #stage(stage: WrittenStage): Promise<StageSettings> {
    const known = this.#settings.get(stage)
    if (known) return known
    const { from } = stage
    if (this.#settings.has(stage)) throw dockerfileError(this.#file, from, 'the stage depends on itself')
    this.#settings.set(stage, undefined)
    const { variables } = this.#globals
    const { platform } = this.#file
    for (const [name, value] of from.flags) {
      if (name !== 'platform' || !`${expand(value, variables)}/`.startsWith(`${platform}/`))
        throw this.#unsupported(from, `FROM --${name}=${value} for ${platform}`, 'Remove the option')
    }
    const name = expand(wordsOf(from.text)[0] ?? '', variables)
    const earlier = this.#named(name, this.#written.slice(0, this.#written.indexOf(stage)))
    const { tag, config } = await this.#source(from, earlier ?? name)
    const settings = new StageSettings(config)
    const steps: DockerfileStep[] = []
    for (const step of stage.steps) {
      steps.push({ ...step, flags: await this.#flags(step), shell: settings.shell, variables: settings.variables })
      settings.apply(step, this.#given, variables)
    }
    const base = { name, tag, hasTriggers: Boolean(config.OnBuild?.length) }
    this.#stages.push({ from, tag: this.#tagOf(stage), base, steps })
    this.#settings.set(stage, settings)
    return settings
  }

  async #source(
    at: Instruction,
    source: WrittenStage | string,
  ): Promise<{ tag: string; config: Partial<ImageConfig> }> {
    if (typeof source !== 'string') return { tag: this.#tagOf(source), config: (await this.#stage(source)).config }
    if (source === 'scratch') return { tag: source, config: {} }
    if (/^\w[\w.:/@-]*$/.test(source)) return this.#options.baseOf(source)
    throw dockerfileError(this.#file, at, `"${source}" is not the name of an image or a stage`)
  }

  async #flags(step: Instruction): Promise<Instruction['flags']> {
    if (!KEYWORDS.includes(step.keyword))
      throw dockerfileError(this.#file, step, `unknown instruction ${cutText(step.keyword, 40)}`)
    const tagOf = async (name: string): Promise<string> =>
      (await this.#source(step, (/^\d+$/.test(name) ? this.#written[Number(name)] : this.#named(name)) ?? name)).tag
    const flags: Instruction['flags'] = []
    for (const [name, value] of step.flags) {
      const [refused] = /^(network=host|security=insecure|device\b|mount=(.*,)?type=ssh)/.exec(`${name}=${value}`) ?? []
      if (refused !== undefined)
        throw this.#unsupported(
          step,
          `${step.keyword} --${refused}, which reaches outside the build`,
          'Remove the option',
        )
      // Nodes run the health check themselves. Earlier engines know neither of these options.
      if (name === 'start-interval' || (name === 'security' && value === 'sandbox')) continue
      const fields: string[] = []
      for (const field of value.split(','))
        fields.push(name === 'mount' && /^from=/i.test(field) ? `from=${await tagOf(field.slice(5))}` : field)
      flags.push([name, name === 'from' ? await tagOf(value) : fields.join()])
    }
    return flags
  }

  #unsupported(at: { line?: number }, what: string, fix: string): Error {
    const text = `a node cannot build ${what}. ${fix}, or build the image on a machine with Docker or Podman`
    return dockerfileError(this.#file, at, text)
  }
}

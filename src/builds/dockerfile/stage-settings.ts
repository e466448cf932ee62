import type { ImageConfig } from '../../bundles/image/bundle-image.ts'
import { expand, type Instruction, jsonList, type DockerfileVariables, wordsOf } from './syntax.ts'

/** The settings of an image that decide its service's manifest. */
export type DeclaredSettings = Pick<ImageConfig, 'ExposedPorts' | 'Volumes' | 'Healthcheck'>

const NANOSECONDS: Readonly<Record<string, number>> = { ns: 1, us: 1e3, ms: 1e6, s: 1e9, m: 6e10, h: 3.6e12 }

/** Follows the settings of an image through the instructions of a stage, so that a deploy can be planned before the image exists. */
export class StageSettings {
  readonly declared: DeclaredSettings
  #shell: readonly string[]
  readonly #env: Map<string, string>
  readonly #args = new Map<string, string>()

  constructor({ Env, Shell, ExposedPorts, Volumes, Healthcheck }: Partial<ImageConfig>) {
    this.declared = { ExposedPorts: { ...ExposedPorts }, Volumes: { ...Volumes }, Healthcheck }
    this.#shell = Shell?.length ? Shell : ['/bin/sh', '-c']
    this.#env = new Map(Env?.map((text) => splitPair(text) as [string, string]))
  }

  get shell(): readonly string[] {
    return this.#shell
  }

  get variables(): DockerfileVariables {
    return new Map([...this.#args, ...this.#env])
  }

  /** What a stage inherits if it starts from this one. */
  get config(): Partial<ImageConfig> {
    return { ...this.declared, Shell: [...this.#shell], Env: [...this.#env].map((pair) => pair.join('=')) }
  }

  /**
   * @param given the build's arguments
   * @param globals the arguments that are declared before the first stage
   */
  apply(
    { keyword, flags, text }: Instruction,
    given: DockerfileVariables,
    globals: DockerfileVariables = new Map(),
  ): void {
    const { declared, variables } = this
    const expanded = (word: string): string => expand(word, variables)
    const words = wordsOf(text)
    if (keyword === 'SHELL') this.#shell = jsonList(text) ?? this.#shell
    else if (keyword === 'HEALTHCHECK') declared.Healthcheck = healthcheckOf(text, new Map(flags))
    else if (keyword === 'VOLUME') {
      for (const path of jsonList(text) ?? words) declared.Volumes = { ...declared.Volumes, [expanded(path)]: {} }
    } else if (keyword === 'EXPOSE') {
      for (const port of words.flatMap((word) => expanded(word).split(/\s+/)).flatMap(portsOf))
        declared.ExposedPorts = { ...declared.ExposedPorts, [port]: {} }
    } else if (keyword === 'ARG') {
      for (const [name, fallback] of words.map(splitPair)) {
        const value = given.get(name) ?? (fallback === undefined ? globals.get(name) : expanded(fallback))
        if (value !== undefined) this.#args.set(name, value)
      }
    } else if (keyword === 'ENV') {
      const pairs = words[0]?.includes('=') ? words : [text.replace(/\s+/, '=')]
      for (const [name, value = ''] of pairs.map(splitPair)) this.#env.set(expanded(name), expanded(value))
    }
  }
}

function splitPair(text: string): [name: string, value?: string] {
  const at = text.indexOf('=')
  return at < 0 ? [text] : [text.slice(0, at), text.slice(at + 1)]
}

function portsOf(word: string): string[] {
  const [, first, last = first, protocol = 'tcp'] = /(\d{1,5})(?:-(\d{1,5}))?(?:\/(\w+))?$/.exec(word) ?? []
  // More ports than this are ambiguous in any case.
  const length = Math.min(1_024, Number(last) - Number(first) + 1)
  return Array.from({ length }, (_, index) => `${Number(first) + index}/${protocol.toLowerCase()}`)
}

function healthcheckOf(text: string, flags: DockerfileVariables): ImageConfig['Healthcheck'] {
  const command = /^CMD\s+(.*)$/is.exec(text)?.[1]
  if (command === undefined) return { Test: ['NONE'] }
  const duration = (name: string): number =>
    [...(flags.get(name) ?? '').matchAll(/([\d.]{1,20})([num]?s|m|h)/g)].reduce(
      (sum, [, count, unit = '']) => sum + Number(count) * (NANOSECONDS[unit] ?? 0),
      0,
    )
  const list = jsonList(command)
  return {
    Test: list ? ['CMD', ...list] : ['CMD-SHELL', command],
    Interval: duration('interval'),
    Timeout: duration('timeout'),
    StartPeriod: duration('start-period'),
    Retries: Number(flags.get('retries')) || 0,
  }
}

/* Frozen: it only keeps builds working on nodes without a current BuildKit, and learns no new features. See docs/adr/0058-buildkit.md. */
import {
  type Dockerfile,
  dockerfileError,
  type DockerfilePlan,
  type DockerfileStep,
  withPlatformArguments,
} from './stages.ts'
import { expand, jsonList, wordsOf } from './syntax.ts'

/**
 * Writes a Dockerfile for the classic builder of a node's engine, which also holds other projects' images and can reach the node's own
 * network. The result is the security boundary of such a build: every line is written here, names only its own stages and base images, and
 * makes the engine fetch nothing.
 * @param label the key of a label that begins each stage. It keeps the engine's cached steps apart from those with another key
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID with the line
 */
export function forClassicBuilder({ file, globals, stages }: DockerfilePlan, label: string): string {
  const predefined = Object.keys(withPlatformArguments({}, file.platform)).join(' ')
  const lines = [predefined, ...globals.map(({ text }) => text)].map((text) => `ARG ${text}`)
  for (const { from, tag, base, steps } of stages) {
    if (base.hasTriggers) throw unsupported(file, from, `${base.name}, which has ONBUILD instructions,`)
    lines.push(`FROM ${base.tag} AS ${tag}`, `LABEL ${label}=`, ...steps.flatMap((step) => linesOf(file, step)))
  }
  return `${lines.join('\n')}\n`
}

function linesOf(file: Dockerfile, step: DockerfileStep): string[] {
  const { keyword, flags, text } = step
  if (keyword === 'RUN') return run(file, step)
  if (keyword === 'COPY' || keyword === 'ADD') return [copy(file, step)]
  if (keyword === 'ONBUILD') throw unsupported(file, step, keyword)
  return [[keyword, ...flags.map((flag) => `--${flag.join('=')}`), text].join(' ')]
}

function run(file: Dockerfile, step: DockerfileStep): string[] {
  const { flags, text, heredoc, shell } = step
  const lines = flags.flatMap(([name, value]) => {
    if (name === 'mount') return mount(file, step, value)
    if (name === 'network' && value === 'default') return []
    throw unsupported(file, step, `RUN --${name}=${value}`)
  })
  const isScript = heredoc.length > 0 && wordsOf(text).length === 1
  const script = (isScript ? heredoc.slice(0, -1) : [text, ...heredoc]).join('\n')
  if (isScript && script.startsWith('#!')) throw unsupported(file, step, 'a here-document that starts with "#!"')
  // In the exec form, the engine cannot take any part of the command for an option.
  return [...lines, `RUN ${JSON.stringify(jsonList(text) ?? [...shell, script])}`]
}

/** The classic builder has no mounts, so their files stay in the stage. */
function mount(file: Dockerfile, step: DockerfileStep, text: string): string[] {
  const fields = new Map(text.split(',').map((field) => field.split(/=(.*)/s, 2) as [string, string]))
  const type = fields.get('type') ?? 'bind'
  const target = fields.get('target') ?? fields.get('dst') ?? fields.get('destination')
  if (!target || !['bind', 'cache', 'tmpfs'].includes(type)) throw unsupported(file, step, `RUN --mount=${text}`)
  if (type !== 'bind') return []
  const paths = [fields.get('source') ?? fields.get('src') ?? '.', target]
  const flags: DockerfileStep['flags'] = fields.has('from') ? [['from', fields.get('from') ?? 'scratch']] : []
  return [copy(file, { ...step, keyword: 'COPY', flags, text: JSON.stringify(paths), heredoc: [] })]
}

function copy(file: Dockerfile, step: DockerfileStep): string {
  const { keyword, flags, text, heredoc, variables } = step
  if (heredoc.length > 0) throw unsupported(file, step, `${keyword} with a here-document`)
  const options = flags.flatMap(([name, value]) => {
    if ((name === 'from' && keyword === 'COPY') || (name === 'chown' && /^[\w.:${}-]+$/.test(value)))
      return `--${name}=${value}`
    // `--link` only affects caching.
    if (name === 'link') return []
    throw unsupported(file, step, `${keyword} --${name}`)
  })
  const paths = jsonList(text) ?? text.split(/\s+/)
  const target = paths.pop()
  if (paths.length === 0) throw dockerfileError(file, step, `${keyword} needs a source and a destination`)
  if (paths.some((path) => /^([a-z]+:\/\/|git@)/i.test(expand(path, variables))))
    throw unsupported(file, step, `${keyword} with a URL`)
  // With this prefix, no value of a variable makes a URL, which the engine would fetch from the node's own network.
  return [keyword, ...options, JSON.stringify([...paths.map((path) => `./${path}`), target])].join(' ')
}

function unsupported(file: Dockerfile, at: { line: number }, what: string): Error {
  return dockerfileError(file, at, `${what} needs BuildKit`)
}

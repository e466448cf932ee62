import type { ApiOperation } from '../../../api/types.ts'
import { BUILD_NOTE_PREFIX } from '../../../bundles/contract/build-notes.ts'
import type { CliContext } from '../../context.ts'
import { createLiveText, type LiveText } from '../../terminal/live-text.ts'
import { progressText } from '../../../deploy/contract/text/rollout-text.ts'
import { type Format, plain, styler } from '../../terminal/style.ts'
import { pageFailure } from '../../../base/services/pages.ts'

type Step = ApiOperation['steps'][number]

/** In the order in which lines get the rows of a terminal that is too short for all. */
const MARKS = {
  failed: ['red', '✗'],
  running: ['cyan', '›'],
  waiting: ['dim', '·'],
  skipped: ['yellow', '-'],
  succeeded: ['green', '✓'],
} as const satisfies Record<Step['state'], readonly [Format, string]>
const URGENCY = Object.keys(MARKS)

/** A compiler may print hundreds of warnings. */
const TOOL_WARNINGS_MAX = 3
const TOOL_WARNING = /\bwarn\b|warning\b/i

/** Shows a deploy as one live line per service. Notes, guesses and warnings are printed above those lines, where they stay. */
export class ServiceLines {
  readonly #cli: CliContext
  readonly #live: LiveText
  readonly #printed = new Set<string>()
  readonly #warnings = new Map<string, Set<string>>()
  #lines: { state: Step['state']; text: string }[] = []

  constructor(cli: CliContext) {
    this.#cli = cli
    this.#live = createLiveText(cli.stderr)
  }

  show(steps: readonly Step[]): void {
    const { stderr, environment } = this.#cli
    const style = styler(stderr, environment)
    const groups = Map.groupBy(steps, serviceOf)
    const width = Math.min((stderr.columns || 80) / 2, Math.max(...groups.keys().map((name) => name.length)))
    this.#lines = [...groups].flatMap(([name, own]) => {
      const step = own.find(({ state }) => state !== 'succeeded') ?? (own.at(-1) as Step)
      if (name === '' && step.state !== 'running') return []
      const [format, mark] = MARKS[own.some(({ rollout }) => pageFailure(rollout?.pages)) ? 'failed' : step.state]
      const text = name === '' ? plain(step.title) : `${name.padEnd(width)}  ${plain(stateText(step))}`
      return { state: step.state, text: `${style(format, mark)} ${text}\n` }
    })
    const remarks = new Set(steps.flatMap((step) => this.#remarks(step))).difference(this.#printed)
    for (const remark of remarks) this.#printed.add(remark)
    this.write([...remarks].map((remark) => `${plain(remark)}\n`).join(''))
  }

  /** Prints complete lines above the live ones. */
  write(text: string | Uint8Array): void {
    const { stderr } = this.#cli
    if (text.length > 0) {
      this.clear()
      stderr.write(text)
    }
    const lines = this.#live.fits(this.#lines.length)
      ? this.#lines
      : this.#lines.toSorted((a, b) => URGENCY.indexOf(a.state) - URGENCY.indexOf(b.state))
    this.#live.draw(lines.map((line) => line.text).join(''))
  }

  clear(): void {
    this.#live.draw('')
  }

  /** Replaces the live lines with all lines in their full length. */
  finish(): void {
    this.clear()
    this.#cli.stderr.write(this.#lines.map(({ text }) => text).join(''))
  }

  #remarks(step: Step): string[] {
    const { notes = [], log, rollout, state, message } = step
    const name = serviceOf(step)
    const result = name === '' && state !== 'waiting' && state !== 'running' ? (message ?? []) : []
    const output = (log ?? rollout?.release?.output)?.lines ?? []
    return [notes, result, ...output.map((line) => this.#remarkIn(line, name) ?? [])].flat()
  }

  #remarkIn(line: string, service: string): string | undefined {
    if (line.startsWith(BUILD_NOTE_PREFIX)) return line.slice(BUILD_NOTE_PREFIX.length)
    if (line.startsWith('$ ') || !TOOL_WARNING.test(line)) return undefined
    const shown = this.#warnings.get(service) ?? new Set()
    if (shown.size < TOOL_WARNINGS_MAX) this.#warnings.set(service, shown.add(line))
    return `${service}: ${shown.has(line) ? line : 'the full log has more warnings'}`
  }
}

/** A build changes no service, so only its title names one. Other steps without a service get the empty name. */
function serviceOf({ service, title }: Step): string {
  return plain(service ?? /^Build (\S+)$/.exec(title)?.[1] ?? '')
}

function stateText({ state, message, log, rollout }: Step): string {
  const withLastLine = (text: string, lines: readonly string[] = []): string =>
    [text, lines.findLast((line) => line.trim() !== '') ?? []].flat().join(': ')
  if (state === 'running' && log?.total) return withLastLine('building', log.lines)
  if (!rollout || state === 'failed' || state === 'skipped')
    return message ?? (state === 'running' ? 'starting' : state)
  const { release, nodes, wanted, reason } = rollout
  if (release?.state === 'running') return withLastLine('running the release command', release.output?.lines)
  if (state === 'succeeded')
    return wanted === 0 ? 'deployed' : `${progressText(rollout)} on ${nodes.map(({ node_id: id }) => id).join(', ')}`
  if (wanted === 0) return message ?? reason ?? 'starting'
  const busy = nodes.find((node) => node.reason !== undefined) ?? nodes.find((node) => node.state !== 'done')
  if (!busy || reason !== undefined) return progressText(rollout)
  return `${progressText(rollout)}, ${busy.state} on ${busy.node_id}${busy.reason ? `: ${busy.reason}` : ''}`
}

import type { LogEntry } from '../../base/logging/log.ts'
import type { CliContext } from '../../client/context.ts'
import { plain, styler } from '../../client/terminal/style.ts'
import { codeFrame, locationIn } from './code-frame.ts'

const FRAMES_MAX = 5
const SERVICE_LOGGER = 'Service.'

/** Output of `p2p dev`: service logs, reload results and error locations. */
export class DevScreen {
  readonly #cli: CliContext
  readonly #folderOf: (service: string | undefined) => string
  readonly #style: ReturnType<typeof styler>
  /** Locations already shown during the current reload, to avoid duplicates. */
  #shownPlaces: Set<string> | undefined
  /** A program that keeps crashing would repeat it. */
  #lastFrame: string | undefined

  /** @param folderOf returns a service's folder with symlinks resolved */
  constructor(cli: CliContext, folderOf: (service: string | undefined) => string) {
    this.#cli = cli
    this.#folderOf = folderOf
    this.#style = styler(cli.stderr, cli.environment)
  }

  say(text: string): void {
    this.#cli.stderr.write(`${text}\n`)
  }

  /** Prints all service logs, but only warnings and errors from the node. */
  line({ timeMs, level, logger, message, fields }: LogEntry): void {
    const isService = logger.startsWith(SERVICE_LOGGER)
    const isWrong = level === 'WARNING' || level === 'ERROR' || level === 'CRITICAL'
    if (!isService && !isWrong) return
    // During a reload, skip the node's log lines about instances, because the result is reported when the reload finishes.
    if (!isService && this.#shownPlaces && 'instance' in fields) return
    const { error, ...all } = fields
    // The other fields of an exit are for problems and alerts.
    const others = all['event'] === 'service-ended' ? { reason: all['reason'] } : all
    const shown = Object.entries(others).map(
      ([name, value]) => ` ${this.#style('dim', `${name}=`)}${plain(valueText(value))}`,
    )
    const service = isService ? logger.slice(SERVICE_LOGGER.length) : /^[^#]+/.exec(valueText(fields['instance']))?.[0]
    const name = service !== undefined ? ` ${this.#style('cyan', plain(service))}` : ''
    const time = this.#style('dim', new Date(timeMs).toTimeString().slice(0, 8))
    const word = isWrong ? this.#style(level === 'WARNING' ? 'yellow' : 'red', level) : this.#style('dim', level)
    this.say(`${time} ${word}${name} ${plain(message)}${shown.join('')}`)
    if (isWrong) this.#place(message, error, others, this.#folderOf(service))
  }

  reloading(): void {
    this.#shownPlaces = new Set()
    this.#lastFrame = undefined
  }

  reloaded(name: string, tookMs: number): void {
    this.#shownPlaces = undefined
    this.succeeded(`${name} reloaded in ${Math.round(tookMs)} ms`)
  }

  succeeded(text: string): void {
    this.say(this.#style('green', text))
  }

  /** @param reason may have several lines */
  failed(subject: string, reason: string, advice?: string): void {
    this.say(`${this.#style('red', plain(subject))} ${reason.split('\n').map(plain).join('\n')}`)
    if (advice !== undefined) this.say(this.#style('dim', advice))
  }

  cannotStart(name: string, reason: string): void {
    this.failed(`${name} cannot start:`, reason)
    this.#frame(reason, this.#folderOf(name))
  }

  /** @param runsOn whether the previous version is still running */
  refused(name: string, reason: string, runsOn: boolean): void {
    this.say(`${this.#style('red', `${plain(name)} not reloaded:`)} ${plain(reason)}`)
    this.#frame(reason, this.#folderOf(name))
    this.#shownPlaces = undefined
    if (runsOn) this.say(this.#style('dim', 'The previous version is still running. Fix the error and save again.'))
  }

  /** Prints the stack frames in the service's own files, and the source around the first frame. */
  #place(logged: string, error: unknown, fields: Readonly<Record<string, unknown>>, folder: string): void {
    const { name, message, stack } = (error ?? {}) as { name?: unknown; message?: unknown; stack?: unknown }
    const prefix = `${valueText(name)}: `
    // The message of a Python service's error already begins with its name.
    const title = valueText(message).startsWith(prefix) ? valueText(message) : prefix + valueText(message)
    if (message !== undefined && !logged.includes(title)) this.say(`  ${this.#style('red', plain(title))}`)
    const frames = Array.isArray(stack) ? stack.map(String) : []
    const own = frames.filter((frame) => locationIn(frame, folder) !== undefined)
    // A Python traceback ends with the frame that raised.
    if (own[0]?.trimStart().startsWith('File "')) own.reverse()
    for (const frame of own.slice(0, FRAMES_MAX)) this.say(this.#style('dim', `  ${plain(frame.trim())}`))
    this.#frame(own[0] ?? [logged, message, fields['reason']].map(valueText).join(' '), folder)
  }

  #frame(text: string, folder: string): void {
    const place = locationIn(text, folder)
    if (!place || this.#shownPlaces?.has(`${place.file}:${place.line}`)) return
    this.#shownPlaces?.add(`${place.file}:${place.line}`)
    const frame = codeFrame(place, folder)
    if (frame === undefined || frame === this.#lastFrame) return

    this.#lastFrame = frame
    this.say(frame)
  }
}

function valueText(value: unknown): string {
  return typeof value === 'string' ? value : (JSON.stringify(value) ?? '')
}

import { type Command, Option } from '@commander-js/extra-typings'
import type { DashboardMetrics } from '../../../api/types.ts'
import { messageOf, P2PError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, wholeNumber, withReport } from '../../../client/options.ts'
import { createLiveText } from '../../../client/terminal/live-text.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { SORT_KEYS, type SortKey } from '../../top/sort-keys.ts'
import { topData } from '../../top/top-data.ts'
import { topText } from '../../top/top-text.ts'

type TopFlags = FlagsOf<typeof topCommand>

const KEYS: Readonly<Record<string, SortKey>> = {
  c: 'cpu',
  m: 'memory',
  d: 'disk',
  l: 'load',
  t: 'network',
  r: 'calls',
  e: 'errors',
  n: 'name',
}
const HELP = 'Keys: [c]pu [m]emory [d]isk [l]oad [t]raffic [r] calls [e]rrors [n]ame [q]uit'
const CURSOR_OFF = '\u001B[?25l'
const CURSOR_ON = '\u001B[?25h'
const CTRL_C = '\u0003'

export function register(command: Command, wrap: ActionWrapper): void {
  topCommand(command).action(wrap(top))
}

const topCommand = (command: Command) =>
  withReport(command)
    .addOption(new Option('--sort <key>', 'column to sort by').choices(SORT_KEYS).default('cpu'))
    .addOption(
      new Option('--interval <seconds>', 'refresh interval (nodes report every 4 s)')
        .argParser(wholeNumber(1, 3_600))
        .default(2),
    )
    .option('--once', 'print one snapshot and exit (the default when piped)')
    .addHelpText(
      'after',
      `
On a terminal, press q or Ctrl-C to quit, and c, m, d, l, t, r, e or n to sort.

Examples:
  p2p top
  p2p top --sort calls
  p2p top --once --output json
`,
    )

/** `p2p top`: on a terminal, refreshes until the user quits. Otherwise, prints one snapshot. */
async function top(cli: CliContext, flags: TopFlags): Promise<void> {
  const isLive = flags.output === 'table' && !flags.once && cli.output.isTTY && cli.environment.TERM !== 'dumb'
  const session = await connect(cli, flags)
  if (isLive) {
    await watch(cli, flags, session)
    return
  }
  const data = topData(await read(session), flags.sort)
  await show(cli, flags.output, data, () => topText(cli, data, flags.sort))
}

function read(session: Session): Promise<DashboardMetrics> {
  return session.call('GET /api/dashboard/metrics')
}

async function watch(cli: CliContext, flags: TopFlags, session: Session): Promise<void> {
  const live = createLiveText(cli.output)
  const style = styler(cli.output, cli.environment)
  const ended = new AbortController()
  const interruption = cli.interruption()
  const signal = AbortSignal.any([interruption.signal, ended.signal])
  let { sort } = flags
  let latest = await read(session)
  let note = ''
  const draw = (): void => {
    const last = note === '' ? style('dim', HELP) : style('yellow', `${plain(note)}; retrying`)
    live.draw(`${topText(cli, topData(latest, sort), sort)}\n${last}\n`)
  }
  const release = onKeys(cli, (key) => {
    if (key === 'q' || key === CTRL_C) ended.abort()
    sort = KEYS[key] ?? sort
    if (!signal.aborted) draw()
  })
  cli.output.write(CURSOR_OFF)
  try {
    while (!signal.aborted) {
      draw()
      await cli.pause(flags.interval * 1_000, signal).catch(() => {})
      if (signal.aborted) break
      try {
        latest = await read(session)
        note = ''
      } catch (error) {
        if (!(error instanceof P2PError) || !error.facts.retryable) throw error
        note = messageOf(error)
      }
    }
  } finally {
    cli.output.write(CURSOR_ON)
    release()
    interruption.dispose()
  }
}

/** Calls `onKey` for each key pressed on a terminal. @returns a function that restores the terminal */
function onKeys({ input }: CliContext, onKey: (key: string) => void): () => void {
  if (!input.isTTY || !input.setRawMode) return () => {}
  const onData = (chunk: string | Buffer): void => {
    for (const key of chunk.toString()) onKey(key.toLowerCase())
  }
  input.setRawMode(true)
  input.on('data', onData)
  input.resume()
  return () => {
    input.off('data', onData)
    input.setRawMode?.(false)
    input.pause()
  }
}

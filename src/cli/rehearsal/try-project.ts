import { once } from 'node:events'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withOutput } from '../../client/options.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { show } from '../../client/terminal/show.ts'
import { styler } from '../../client/terminal/style.ts'
import { type OpenRehearsal, openRehearsal, type RehearsalFlags } from './open-rehearsal.ts'
import { hasPassedOrStarted, verdictText } from './verdict.ts'

export type TryFlags = RehearsalFlags & FlagsOf<typeof withOutput> & { keep?: boolean }

/** `p2p try` of a `p2p.yaml`. @returns the exit code */
export async function tryProject(cli: CliContext, path: string, flags: TryFlags): Promise<number> {
  await using cleanups = new AsyncDisposableStack()
  const { signal } = cleanups.adopt(cli.interruption(), (interruption) => interruption.dispose())
  const rehearsal = cleanups.use(await openRehearsal(cli, path, flags))

  try {
    const verdict = await rehearsal.run(signal)
    await show(cli, flags.output, verdict, () => verdictText(verdict, styler(cli.output, cli.environment)))

    if (flags.keep) await keep(cli, rehearsal, signal)
    return hasPassedOrStarted(verdict) ? 0 : 1
  } catch (error) {
    if (!signal.aborted) throw error
    return INTERRUPTED
  }
}

async function keep(cli: CliContext, { name, client, url }: OpenRehearsal, signal: AbortSignal): Promise<void> {
  const isThere = await client.connect().then(
    () => true,
    () => false,
  )
  if (!isThere) return

  cli.stderr.write(`${name} is running${url && ` at ${url}`}. Press Ctrl-C to delete it\n`)
  if (!signal.aborted) await once(signal, 'abort')
}

import { once } from 'node:events'
import { resolve } from 'node:path'
import { usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withOutput } from '../../client/options.ts'
import { connect } from '../../client/session/connect.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { show } from '../../client/terminal/show.ts'
import { styler } from '../../client/terminal/style.ts'
import type { RehearsalStart } from '../../deploy/contract/project.ts'
import { readText } from '../../project-file/project/file-project.ts'
import { parseProjectFile } from '../../project-file/project/project-file.ts'
import { type OpenRehearsal, openRehearsal, type RehearsalFlags, rehearsalStart } from './open-rehearsal.ts'
import { hasPassedOrStarted, verdictText } from './verdict.ts'

export type TryFlags = RehearsalFlags & FlagsOf<typeof withOutput> & { keep?: boolean; fromRunning?: boolean }

/** `p2p try` of a `p2p.yaml`. @returns the exit code */
export async function tryProject(cli: CliContext, path: string, flags: TryFlags): Promise<number> {
  await using cleanups = new AsyncDisposableStack()
  const { signal } = cleanups.adopt(cli.interruption(), (interruption) => interruption.dispose())
  const start = flags.fromRunning ? await runningStart(cli, path, flags) : undefined
  const rehearsal = cleanups.use(await openRehearsal(cli, path, { ...flags, start }))

  try {
    const verdict = await rehearsal.run(signal)
    await show(cli, flags.output, verdict, () => verdictText(verdict, styler(cli.output, cli.environment)))

    if (flags.keep && start) cli.stderr.write('warning: Deploys of the project wait for as long as this is kept\n')
    if (flags.keep) await keep(cli, rehearsal, signal)
    else if (verdict.verdict === 'failed')
      cli.stderr.write('Only its logs are kept. To use p2p why or p2p exec on it, add --keep\n')
    return hasPassedOrStarted(verdict) ? 0 : 1
  } catch (error) {
    if (!signal.aborted) throw error
    return INTERRUPTED
  }
}

async function runningStart(cli: CliContext, path: string, flags: TryFlags): Promise<RehearsalStart> {
  const { name } = parseProjectFile(await readText(resolve(cli.workingDirectory, path), path), path, flags.environment)
  const start = await rehearsalStart(await connect(cli, flags), name)
  if (start.revision === undefined) throw usageError(`${name} has no running revision. Leave out --from-running`)
  return start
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

import type { ApiCallOptions, ApiDeploymentStatus } from '../../api/types.ts'
import { P2PError } from '../../base/errors.ts'
import { toCamelCase } from '../../base/json/field-names.ts'
import { moveProgress } from '../../deploy/contract/move-progress.ts'
import { confirm } from '../../client/confirm.ts'
import type { CliContext } from '../../client/context.ts'
import { unlessInterrupted } from '../../client/interruption.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import { watchUntil } from '../../client/session/follow/watch-until.ts'

type MoveBody = NonNullable<ApiCallOptions<'POST /api/deployments/{service}/move'>['body']>

export interface MoveFlags {
  from?: string | undefined
  withoutData?: boolean | undefined
  yes?: boolean | undefined
  detach?: boolean | undefined
}

/** Moves a service with its group, and prints the progress. @returns the service's last status, or undefined if interrupted */
export async function moveService(
  cli: CliContext,
  session: Session,
  { service, node }: { service: string; node: string },
  flags: MoveFlags,
): Promise<ApiDeploymentStatus | undefined> {
  const print = (text: string): void => void cli.stderr.write(`${plain(text)}\n`)
  const started = await requestMove(cli, node, flags, (body) =>
    session.call('POST /api/deployments/{service}/move', { params: { service }, body }),
  )
  for (const warning of started.warnings ?? []) print(warning)
  const progressHint = `Check progress: p2p services ${service}`
  if (flags.detach) {
    print(`Moving ${service} to ${node}. ${progressHint}`)
    return started
  }

  let lastPrinted = ''
  const isEnough = (now: ApiDeploymentStatus): boolean => {
    const { state, text } = moveProgress(toCamelCase(now), node)
    if (text !== lastPrinted) print(text)
    lastPrinted = text
    return state !== 'running'
  }
  const watch = (signal: AbortSignal) =>
    watchUntil(cli, session, 'GET /api/deployments/{service}', { params: { service }, signal, isEnough })
  const status = isEnough(started) ? started : await unlessInterrupted(cli, watch)

  if (!status) print(`The operation continues in the background. ${progressHint}`)
  if (status?.last_move?.to === node) for (const note of status.last_move.notes ?? []) print(note)
  return status
}

/** Sends a move, and asks before it replaces more data with less. */
export async function requestMove<Result>(
  cli: CliContext,
  node: string,
  { from, withoutData, yes }: MoveFlags,
  send: (body: MoveBody) => Promise<Result>,
): Promise<Result> {
  const body = { to: node, ...(from !== undefined && { from }), ...(withoutData && { without_data: true }) }
  return send(body).catch(async (error: unknown) => {
    if (!(error instanceof P2PError) || error.details['reason'] !== 'target-has-more-data') throw error
    if (!yes) await confirm(cli, `${plain(error.message)}. Set that data aside and move anyway?`)
    return send({ ...body, replace_data: true })
  })
}

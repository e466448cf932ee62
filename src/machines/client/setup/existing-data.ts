/* Lets the protection of existing data grow with the cluster. */
import { DATABASE_COPIES } from '../../../base/services/databases.ts'
import { MINUTE_MS } from '../../../base/time.ts'
import type { CliContext } from '../../../client/context.ts'
import { connect } from '../../../client/session/connect.ts'
import { offeredProtection, protectData, type Protection } from '../../../client/session/protect-data.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { DataSafety } from '../../contract/data-safety.ts'
import { riskLines } from '../../contract/data-risks.ts'
import type { Cluster, SetupClusterState } from './cluster.ts'

const POLL_MS = 1_000
/** A node that has just joined, or a new leader, needs this long to report what it can run. */
const OFFER_MS_MAX = MINUTE_MS
/** Large data takes longer, and the copying continues without setup. */
const COPYING_MS_MAX = 10 * MINUTE_MS

/** Predicts what existing data can get once the cluster has these nodes. */
export function plannedProtection(
  view: SetupClusterState | undefined,
  after: { nodeIds: readonly string[]; setsDefault: boolean },
): Protection {
  const { data = [], nodes = [] } = view ?? {}
  const alive = nodes.flatMap(({ id, isAlive }) => (isAlive ? id : []))
  const count = new Set([...alive, ...after.nodeIds]).size
  const grows = count > alive.length && count >= DATABASE_COPIES
  return {
    backups: data.filter(({ lacks, offers }) => (after.setsDefault ? lacks : offers).includes('backups')),
    copies: data.filter(({ lacks, offers }) => (grows ? lacks : offers).includes('copies')),
  }
}

/** Adds as much of the planned protection as the cluster now offers. The user has agreed to no more than that. */
export async function addProtection(
  cli: CliContext,
  cluster: Cluster,
  planned: Protection,
  profile: string,
): Promise<void> {
  const offeredIn = (all: readonly DataSafety[]): Protection => {
    const { backups, copies } = offeredProtection(all)
    return { backups: among(backups, planned.backups), copies: among(copies, planned.copies) }
  }
  if (planned.backups.length + planned.copies.length === 0) return

  const data = await pollData(
    cli,
    cluster,
    OFFER_MS_MAX,
    (all) => offeredIn(all).copies.length === planned.copies.length,
  )
  await protectData(cli, await connect(cli, { profile, url: cluster.url }), offeredIn(data))
}

/** Waits for the copies that are being filled. Those of an offline node would never be. */
export async function waitForCopies(cli: CliContext, cluster: Cluster): Promise<void> {
  const alive = (await cluster.nodes()).flatMap(({ id, isAlive }) => (isAlive ? id : []))
  if (alive.length < DATABASE_COPIES) return

  // A new leader knows no copies at first.
  await pollData(cli, cluster, OFFER_MS_MAX, (all) =>
    all.every(({ kind, copies }) => kind === 'tasks' || copies.complete !== undefined),
  )

  let shown = ''
  await pollData(cli, cluster, COPYING_MS_MAX, (all) => {
    const filling = lackingCopies(all).filter(
      ({ copies }) => copies.wanted > 1 && copies.nodes.every((id) => alive.includes(id)),
    )
    const text = filling.map(({ name, copies }) => `${name} (${copies.complete} of ${copies.wanted})`).join(', ')
    if (text !== shown && text !== '') cli.stderr.write(`Waiting for the copies of ${plain(text)}\n`)
    shown = text
    return filling.length === 0
  })
}

/** Lists the data that has fewer copies than it should. */
export function lackingCopies(all: readonly DataSafety[]): DataSafety[] {
  return all.filter(({ kind, risks }) => kind !== 'tasks' && risks.some(({ cause }) => cause === 'missing-copies'))
}

/** Says what the user still has to do for the data. */
export function dataTasks(all: readonly DataSafety[], profile: string): string[] {
  const lines = riskLines(all, [
    'missing-copies',
    'no-backup',
    'backup-failing',
    'backup-beside-data',
    'copies-possible',
  ])
  return lines.map((line) => (/: p2p [^:]*(node:\S+[^:]*)?$/.test(line) ? line + profile : line))
}

function among(some: readonly DataSafety[], planned: readonly DataSafety[]): DataSafety[] {
  return some.filter(({ name }) => planned.some((each) => each.name === name))
}

/** @returns the last state, even if the time has run out */
async function pollData(
  cli: CliContext,
  cluster: Cluster,
  timeoutMs: number,
  isDone: (all: readonly DataSafety[]) => boolean,
): Promise<DataSafety[]> {
  const limitMs = cli.wallMs() + timeoutMs
  for (;;) {
    const all = await cluster.dataSafety()
    if (isDone(all) || cli.wallMs() > limitMs) return all
    await cli.pause(POLL_MS, new AbortController().signal)
  }
}

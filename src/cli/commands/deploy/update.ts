import type { Command } from '@commander-js/extra-typings'
import { codeOf, ERROR_CODES, messageOf } from '../../../base/errors.ts'
import { toSnakeCase } from '../../../base/json/field-names.ts'
import type { CliContext } from '../../../client/context.ts'
import { createTemporaryFolder } from '../../../client/temporary-folder.ts'
import { withInterruption } from '../../../client/interruption.ts'
import { type ActionWrapper, type FlagsOf, INTENDED_HELP, withReport } from '../../../client/options.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { type ApiOutdatedItem, outdatedItems } from '../../../client/session/outdated-items.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import type { Column } from '../../../client/terminal/table.ts'
import { projectChangesText, remarkLines } from '../../../deploy/contract/text/plan-text.ts'
import { pullIntoCluster } from '../../../project-file/images/deploy-image.ts'
import type { PulledImage } from '../../../updates/contract/updates.ts'
import { confirmPlans } from '../../deploy/confirm-plan.ts'
import { intentOf } from '../../deploy/change-intent.ts'

type Flags = FlagsOf<typeof updateCommand>

interface Outcome {
  result: 'updated' | 'unchanged' | 'planned' | 'proposed' | 'failed' | 'interrupted'
  reason?: string | undefined
}

type Row = Outcome & { project: string }

/** What the updates of all projects share. */
interface Run {
  cli: CliContext
  session: Session
  flags: Flags
  /** By name and platform, so that each image is pulled once. It is undefined if the pull has failed. */
  pulled: Map<string, PulledImage | undefined>
}

const COLUMNS: readonly Column<Row>[] = [
  { title: 'PROJECT', value: ({ project }) => project },
  { title: 'RESULT', value: ({ result }) => result },
  { title: 'REASON', value: ({ reason }) => reason },
]

export function register(command: Command, wrap: ActionWrapper): void {
  updateCommand(command).action(wrap(update))
}

const updateCommand = (command: Command) =>
  withReport(command.argument('[projects...]', 'default: all that you may deploy'))
    .option('--dry-run', 'show the plans, and change no project')
    .option('--intended', INTENDED_HELP)
    .option('-y, --yes', "answer the plans' questions with yes")
    .addHelpText(
      'after',
      '\nTo upgrade P2P Core itself, use p2p upgrade.\n\nExamples:\n  p2p update --dry-run\n  p2p update shop-staging shop\n',
    )

/** `p2p update [PROJECT...]` */
async function update(cli: CliContext, projects: string[], flags: Flags): Promise<number> {
  const session = await connect(cli, flags)
  const run: Run = { cli, session, flags, pulled: new Map() }
  const items = await outdatedItems(session, 'POST', projects)

  const rows: Row[] = []
  for (const [project, own] of Map.groupBy(items, (item) => item.project)) {
    if (project === undefined) continue

    const outcome = await updateProject(run, project, own).catch((error: unknown) => reportError(cli, error))
    rows.push({ project, ...outcome })
    if (outcome.result === 'interrupted') break
  }

  const hasShownProgress = rows.some(({ result }) => result !== 'unchanged')
  if (hasShownProgress) cli.stderr.write('\n')
  await showRows(cli, flags.output, rows, COLUMNS, 'No project uses an image or a runtime')

  if (rows.some(({ result }) => result === 'interrupted')) return INTERRUPTED
  const hasFailedPull = [...run.pulled.values()].includes(undefined)
  if (hasFailedPull || rows.some(({ result }) => result === 'failed')) return 1
  return rows.some(({ result }) => result === 'proposed') ? ERROR_CODES.P2P_DEPLOY_NEEDS_APPROVAL.exit : 0
}

async function updateProject(run: Run, project: string, known: readonly ApiOutdatedItem[]): Promise<Outcome> {
  const { cli, session, flags } = run
  if (!known.some((item) => item.state === 'outdated' || item.pull_for))
    return { result: 'unchanged', reason: leftOutText(known, []) }

  const images = await pullImages(run, known)
  if (!images) return { result: 'interrupted' }

  const body = { ...toSnakeCase({ images }), ...intentOf(flags) }
  const request = { params: { project }, body, timeoutMs: PREPARATION_MS_MAX }
  const { plan, items } = await session.call('POST /api/projects/{project}/update/plan', request)
  const reason = leftOutText(items, images)
  if (!plan) return { result: items.some((item) => lacksImage(item, images)) ? 'failed' : 'unchanged', reason }

  const style = styler(cli.stderr, cli.environment)
  cli.stderr.write(`\nUpdate of ${plain(project)}\n${projectChangesText(plan, style)}`)
  for (const line of remarkLines({ ...plan, incompatible: [] }, style)) cli.stderr.write(`${line}\n`)

  const [refusal] = [plan, ...plan.services].flatMap(({ refusals }) => refusals)
  if (refusal) return { result: 'failed', reason: refusal.message }
  if (flags.dryRun) return { result: 'planned', reason }

  await confirmPlans(cli, plan.services, flags)
  const { operation } = await session.call('POST /api/projects/{project}/update', request)
  if (!operation) return { result: 'unchanged', reason }

  const exitCode = await reportOperation(cli, session, operation, { output: 'table' })
  if (exitCode === INTERRUPTED) return { result: 'interrupted' }
  if (exitCode !== 0) return { result: 'failed', reason: `See p2p operations ${operation.id}` }

  // A build's own registry may lack the newest runtime, so the result is read and not assumed.
  const after = await outdatedItems(session, 'GET', [project])
  const runtimes = after.filter(({ kind, state }) => kind === 'runtime' && state === 'outdated')
  const stale = runtimes.map(({ service, running }) => `The new build of ${service} has only Node.js ${running}`)
  return { result: 'updated', reason: [...stale, reason].filter(Boolean).join('. ') || undefined }
}

/** Gives the cluster the layers that it lacks. @returns undefined after Ctrl+C */
async function pullImages(
  { cli, session, pulled }: Run,
  items: readonly ApiOutdatedItem[],
): Promise<PulledImage[] | undefined> {
  using folder = createTemporaryFolder('p2p-update-')
  const temporary = folder.path

  const pull = async (name: string, platform: string, signal: AbortSignal): Promise<PulledImage | undefined> => {
    try {
      return { name, ...(await pullIntoCluster({ cli, session, temporary, signal }, name, platform)) }
    } catch (error) {
      if (!signal.aborted) cli.stderr.write(`${plain(messageOf(error))}\n`)
      return undefined
    }
  }

  return await withInterruption(cli, async (signal) => {
    const images = new Set<PulledImage | undefined>()
    for (const { name, pull_for: platform } of items) {
      if (platform === undefined) continue

      const key = `${name} ${platform}`
      if (!pulled.has(key)) pulled.set(key, await pull(name, platform, signal))
      if (signal.aborted) return undefined
      images.add(pulled.get(key))
    }
    return [...images].filter((image) => image !== undefined)
  })
}

/** Whether the item's image should have been pulled, but was not. */
function lacksImage({ name, pull_for: platform }: ApiOutdatedItem, pulled: readonly PulledImage[]): boolean {
  return platform !== undefined && !pulled.some((image) => image.name === name)
}

/** Names what may still be outdated after the update. */
function leftOutText(items: readonly ApiOutdatedItem[], pulled: readonly PulledImage[]): string | undefined {
  const names = items.flatMap((item) => {
    const { name, service, state } = item
    if (lacksImage(item, pulled)) return `${name} (pull failed)`
    return state === 'manual' || state === 'unknown' ? `${name} of ${service} (${state})` : []
  })
  return names.length > 0 ? `Skipped ${[...new Set(names)].join(', ')}: see p2p outdated` : undefined
}

/** One project's refusal does not keep the others from their updates. */
function reportError(cli: CliContext, error: unknown): Outcome {
  const reason = messageOf(error)
  cli.stderr.write(`${plain(reason)}\n`)
  return { result: codeOf(error) === 'P2P_DEPLOY_NEEDS_APPROVAL' ? 'proposed' : 'failed', reason }
}

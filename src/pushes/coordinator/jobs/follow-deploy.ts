import { toSnakeCase } from '../../../base/json/field-names.ts'
import { unstyled } from '../../../base/text/plain.ts'
import { delay } from '../../../base/time.ts'
import type { OperationStatus } from '../../../deploy/contract/operation.ts'
import { stepsView } from '../../../deploy/contract/text/progress-lines.ts'
import { firstFailure } from '../../../deploy/coordinator/operations/operation-text.ts'
import type { AttemptResult } from '../../plan/pushes.ts'
import type { Watched } from '../repositories/watcher-needs.ts'
import type { AttemptLog } from './attempt-log.ts'
import { bounded } from './push-review.ts'

const FOLLOW_MS = 200

/**
 * Writes the progress of a push's deploy to its log until it has ended.
 * @param started is undefined if nothing had to change
 * @throws the signal's reason if this node stops leading
 */
export async function followDeploy(
  watched: Watched,
  project: string,
  started: OperationStatus | undefined,
  log: AttemptLog,
): Promise<AttemptResult> {
  const operation = started && (await followOperation(watched, started, log))
  const revision = watched.needs.projects.revisions(project).find(({ number }) => number === operation?.revision)
  const notes = operation?.steps.flatMap((step) => step.notes ?? []) ?? []
  const warnings = bounded(notes.flatMap((note) => /^warning: (.+)/.exec(note)?.[1] ?? []))
  const facts = { revision: revision?.number, revisionAtMs: revision?.atMs, ...(warnings && { warnings }) }

  // The operation's own message says what runs now, which a later rollback would make untrue.
  if (operation?.state === 'failed')
    return { ...facts, state: 'failed', message: firstFailure(operation.steps) ?? operation.message }

  return { ...facts, ...(await followSeeding(watched, project, log)) }
}

async function followOperation(
  { needs, signal }: Watched,
  started: OperationStatus,
  log: AttemptLog,
): Promise<OperationStatus> {
  const showSteps = stepsView((text) => log.write(text), unstyled)

  for (;;) {
    const operation = needs.operations.get(started.id)
    if (!operation) throw new Error(`Operation ${started.id} is no longer known`)
    showSteps(toSnakeCase(operation.steps))

    if (operation.state !== 'running') {
      log.write(await needs.summary.ofOperation(operation))
      return operation
    }
    await delay(needs.clock, FOLLOW_MS, signal)
  }
}

/** A new preview may get data after its deploy, and that may fail. */
async function followSeeding({ needs, signal }: Watched, project: string, log: AttemptLog): Promise<AttemptResult> {
  const find = () => needs.previews.list().find(({ runsAs }) => runsAs === project)

  if (find()?.state === 'seeding') log.write('Seeding the preview with data')
  while (find()?.state === 'seeding') await delay(needs.clock, FOLLOW_MS, signal)

  const preview = find()
  if (preview?.state !== 'failed') return { state: 'succeeded' }

  log.write(preview.problem ?? '')
  return { state: 'failed', message: preview.problem }
}

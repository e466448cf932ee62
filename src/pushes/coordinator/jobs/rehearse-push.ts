import type { Semaphore } from '../../../base/async/semaphore.ts'
import type { PushAccount } from '../../contract/push-account.ts'
import type { PushResult } from '../../contract/push-result.ts'
import type { PushClientInput } from '../../contract/repository.ts'
import type { AttemptResult, Push } from '../../plan/pushes.ts'
import { remoteOf } from '../repositories/repository-record.ts'
import type { Watched } from '../repositories/watcher-needs.ts'
import type { PushJob } from './push-job.ts'

/**
 * Rehearses a push that has `rehearse: true`. The commit's test runs in a sandbox of its own, whose token cannot reach production.
 * @returns the attempt's result, unless the push may go on
 */
export async function rehearsePush(
  { needs, store, signal, record }: Watched,
  { push: { branch, project }, account, turn }: { push: Push; account: PushAccount; turn: Semaphore },
  job: Pick<PushJob, 'commit' | 'input' | 'log'>,
  rehearsal: NonNullable<PushClientInput['rehearsal']>,
): Promise<Extract<PushResult, { kind: 'rehearsed' }> | AttemptResult> {
  using rehearser = account.openRehearser()
  job.log.hide([rehearser.token])

  const run = (): ReturnType<typeof needs.runJob> => {
    store.note(branch, { message: 'Rehearsing' })
    const input = { ...job.input, token: rehearser.token, rehearsal }
    return needs.runJob({ ...job, input, remote: remoteOf(record(), needs), maySkip: false, signal })
  }
  store.note(branch, { message: "Waiting for other projects' rehearsals" })
  const { result } = await turn.run(run, signal, record().project)
  store.note(branch, { message: undefined })

  if (result.kind === 'failure')
    return { state: result.isTemporary ? 'interrupted' : 'failed', message: result.message }
  if (result.kind !== 'rehearsed') return { state: 'failed', message: 'The rehearsal returned no verdict' }
  if (needs.projects.rehearsalStart(project).request === rehearsal.start.request) return result

  // Another attempt would undo what they did, such as a rollback.
  const message = `Someone changed the code during the rehearsal. To deploy this commit over that, run: p2p repos deploy ${project}`
  return { state: 'failed', message }
}

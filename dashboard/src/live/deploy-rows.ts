import type { ApiResult, ApiRevision } from '../../../src/api/types.ts'
import { pushWord } from '../../../src/pushes/contract/push-text.ts'
import type { Tone } from '../components/tone.ts'

type Push = ApiResult<'GET /api/repos/{name}/log'>['push']

/** One deploy. It has no revision if its push has not got that far, and no push unless it is the latest of its branch. */
export interface DeployRow {
  key: string
  revision: ApiRevision | undefined
  push: Push | undefined
  atMs: number
  word: string
  tone: Tone
}

const TONES: Partial<Record<string, Tone>> = {
  waiting: 'busy',
  running: 'busy',
  succeeded: 'ok',
  failed: 'bad',
  'failed its trial': 'bad',
  'needs approval': 'warn',
  'waiting for checks': 'busy',
  'checks failed': 'bad',
  'checks timed out': 'bad',
}

/** Joins a project's last push with the revision that it has created. Newest first. */
export function deployRows(revisions: readonly ApiRevision[], push: Push | undefined): DeployRow[] {
  const created = push && revisions.find((revision) => isCreatedBy(revision, push))
  const rows = revisions.map((revision) => rowOf(revision, revision === created ? push : undefined))
  if (push && !created) rows.splice(rows.findLastIndex(({ atMs }) => atMs > push.at_ms) + 1, 0, rowOf(undefined, push))
  return rows
}

function isCreatedBy({ number, source, state, at_ms: atMs }: ApiRevision, push: Push): boolean {
  // A push names its revision only once it has ended.
  if (push.state !== 'running') return number === push.revision
  return source?.commit === push.commit && (state === 'running' || atMs >= push.at_ms)
}

function stateOf(revision: ApiRevision | undefined, push: Push | undefined): string {
  if (revision?.cancelled_by !== undefined) return 'cancelled'
  if (revision?.failed_trial) return 'failed its trial'
  return push ? pushWord(push) : (revision?.state ?? '')
}

function rowOf(revision: ApiRevision | undefined, push: Push | undefined): DeployRow {
  const state = stateOf(revision, push)
  return {
    key: push ? `push ${push.commit}` : String(revision?.number),
    revision,
    push,
    atMs: (revision ?? push)?.at_ms ?? 0,
    word: state === 'running' ? 'deploying' : state,
    tone: TONES[state] ?? 'off',
  }
}

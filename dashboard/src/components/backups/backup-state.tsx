import type { ServiceBackupStatus } from '../../../../src/backups/contract/service-backups.ts'
import { isBusy } from '../../live/use-backups.ts'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { Ago } from '../time.tsx'

type Props = { status: ServiceBackupStatus }

/** The states of a data directory's backups, worst first. */
const STATES: readonly [word: string, tone: Tone, applies: (status: ServiceBackupStatus) => unknown][] = [
  ['failed', 'bad', ({ failure }) => failure],
  ['test restore failed', 'bad', ({ verification }) => verification?.is_good === false],
  ['unavailable', 'warn', ({ is_unavailable: isUnavailable }) => isUnavailable],
  ['late', 'warn', ({ late_since: since }) => since],
  ['needs attention', 'warn', ({ warning, log_problem: problem }) => warning ?? problem],
  ['in progress', 'busy', isBusy],
  ['not backed up', 'warn', ({ settings, last_good: good }) => !settings && !good],
  ['not scheduled', 'warn', ({ settings }) => !settings],
  ['no backup yet', 'off', ({ last_good: good }) => !good],
]

/** Shows the worst state of the given directories. */
export function BackupState({ statuses }: { statuses: readonly ServiceBackupStatus[] }) {
  const [word, tone] = STATES.find(([, , applies]) => statuses.some(applies)) ?? (['backed up', 'ok'] as const)
  return (
    <span className={tone === 'bad' || tone === 'warn' ? tone : undefined}>
      <State word={word} tone={tone} />
    </span>
  )
}

export function LastGood({ status: { last_good: good } }: Props) {
  return good ? <Ago at={good.time} /> : 'none'
}

export function LastVerified({ status: { verification } }: Props) {
  if (!verification) return 'none'
  return (
    <span className={verification.is_good ? undefined : 'bad'}>
      {!verification.is_good && 'failed '}
      <Ago at={verification.time} />
    </span>
  )
}

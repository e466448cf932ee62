import type { TaskStateName } from '../../../../src/tasks/contract/task-filters.ts'
import type { ListedTask } from '../../../../src/tasks/contract/task-schemas.ts'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'

const TONES: Record<TaskStateName, Tone> = {
  waiting: 'off',
  running: 'busy',
  sleeping: 'off',
  succeeded: 'ok',
  dead: 'bad',
  cancelled: 'off',
}

export function taskTone({ state, attempts }: ListedTask): Tone {
  return state === 'waiting' && attempts > 0 ? 'warn' : TONES[state]
}

export function stateWord(state: TaskStateName): string {
  return state === 'dead' ? 'dead-lettered' : state
}

export function TaskState({ task }: { task: ListedTask }) {
  return <State word={stateWord(task.state)} tone={taskTone(task)} />
}

export function isFinished({ state }: ListedTask): boolean {
  return state === 'succeeded' || state === 'dead' || state === 'cancelled'
}

/** Returns when a task goes on automatically, unless it is running or waits without a timeout. */
export function nextAtMs({ state, next_at_ms: nextMs }: ListedTask): number | undefined {
  return (state === 'waiting' || state === 'sleeping') && nextMs < Number.MAX_SAFE_INTEGER ? nextMs : undefined
}

export function reasonText({ reason, waits_for: signals }: ListedTask): string {
  return escapeInvisible(signals ? `Waits for the signal ${signals.join(' or ')}` : reason)
}

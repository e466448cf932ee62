/* What tasks are selected by. It has no schemas, so that `p2p tasks` starts without Zod. */

export const TASK_STATES = ['waiting', 'running', 'sleeping', 'succeeded', 'dead', 'cancelled'] as const

export type TaskStateName = (typeof TASK_STATES)[number]

export const STATE_CHOICES = [...TASK_STATES, 'unfinished', 'all'] as const

export type StateChoice = (typeof STATE_CHOICES)[number]

export function statesIn(choice: StateChoice): readonly TaskStateName[] {
  if (choice === 'unfinished') return ['waiting', 'running', 'sleeping', 'dead']
  return choice === 'all' ? TASK_STATES : [choice]
}

export const TASKS_PER_PAGE_MAX = 500

/** The position of the last task of a page: whether it is dead, its place in the order of arrival, and its store. */
export const TASK_CURSOR = /^(aside|waiting):(\d{1,15})(?::([\w-]{1,63}))?$/

export const TASK_ID_PATTERN = /^[\w.:-]{1,128}$/
